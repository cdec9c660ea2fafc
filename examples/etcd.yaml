# A store that also serves etcd's API, at https://coordination.NAMESPACE.svc:2379. The pod of access/etcdctl.yaml uses it.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: coordination
spec:
  kafka:
    bootstrapServers: kafka.kafka.svc:9092
  etcd:
    enabled: true
  access:
    users:
      - name: shop
        secretName: shop-etcd
        rules:
          - prefix: shop/
            actions: [read, write]
