# A store with two users besides the admin.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: settings
spec:
  kafka:
    bootstrapServers: kafka.kafka.svc:9092
  access:
    users:
      # The operator creates the Secret shop-store, which the pod of application.yaml uses.
      - name: shop
        secretName: shop-store
        rules:
          - prefix: shop/
            actions: [read, write]
          - prefix: flags/
            actions: [read]
      # The pod of service-account.yaml. This user needs no Secret.
      - name: reports
        serviceAccounts:
          - name: reports
        rules:
          - prefix: ""
            actions: [read]
