# The operator sets the number of replicas, between 3 and 12. It adds replicas when reads need more CPU, or when replicas
# are behind the topic and more of them would help.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: flags
spec:
  kafka:
    bootstrapServers: kafka.kafka.svc:9092
  # The number of replicas at the start. The operator never changes this field.
  replicas: 3
  autoscaling:
    mode: BuiltIn
    minReplicas: 3
    maxReplicas: 12
    # Replicas may be 5 seconds behind the topic. After a load peak they may take 2 minutes to catch up.
    targetLagSeconds: 5
    catchUpSeconds: 120
    # Every replica fetches every record. Add no replica if all of them together would fetch more than 50 MB per second.
    maxBrokerEgressBytesPerSecond: 50000000
    # Before the store is full, the operator doubles the memory of `resources`, up to this limit. This works in any mode.
    maxMemory: 4Gi
  # If reads make a replica fall behind the topic, it answers some of them with status 503. This begins at a quarter of
  # shedAtLagSeconds, here at 5 seconds.
  reads:
    shedAtLagSeconds: 20
  resources:
    requests:
      cpu: 500m
      memory: 512Mi
    limits:
      # The operator calculates with this limit. One replica uses about one CPU at most.
      cpu: "1"
      memory: 512Mi
