# The store of a hosted control plane. Run create-credentials first. docs/kubernetes.md has the steps.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: tenant-store
spec:
  kafka:
    bootstrapServers: kafka.kafka.svc:9092
  topic:
    # The topic outlives the namespace. A new tenant of the same name must not get the objects of the former tenant.
    adoptionPolicy: Never
  replicas: 3
  resources:
    requests:
      memory: 1Gi
    limits:
      memory: 1Gi
  etcd:
    enabled: true
  tls:
    clientCASecretRef:
      name: tenant-store-client
  access:
    users:
      - name: kube-apiserver
        commonNames: [kube-apiserver]
        rules:
          # The API server also compacts, which needs write on all keys.
          - prefix: ""
            actions: [read, write]
  networkPolicy:
    clients:
      - podSelector:
          matchLabels:
            app.kubernetes.io/name: tenant-apiserver
