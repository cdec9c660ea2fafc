# The replicas have so little CPU that one client can overload them.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: small-store
spec:
  kafka:
    bootstrapServers: kafka.sharedlogkv-kafka.svc:9092
  topic: {replicationFactor: 1, minInSyncReplicas: 1, reclaimPolicy: Delete, allowDataLoss: true}
  replicas: 1
  autoscaling: {mode: BuiltIn, minReplicas: 1, maxReplicas: 2}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {cpu: 200m}
