# A store for a first try, on the single broker of kafka.yaml.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: first-store
spec:
  kafka:
    bootstrapServers: kafka.sharedlogkv-kafka.svc:9092
  topic:
    # With three brokers or more, delete this section. The defaults then keep three copies of the data.
    replicationFactor: 1
    minInSyncReplicas: 1
  history:
    retentionSeconds: 1d  # how far back `slkv undo` reaches
  replicas: 3
