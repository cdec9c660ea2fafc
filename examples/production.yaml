# A store for production: three replicas with guaranteed memory, on different nodes, and in different zones if possible.
# A node drain stops one replica at a time, because the operator creates a PodDisruptionBudget.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: accounts
  labels:
    team: accounts
spec:
  kafka:
    bootstrapServers: kafka.kafka.svc:9092
  topic:
    replicationFactor: 3
    minInSyncReplicas: 2
    # Keep the topic when this resource is deleted.
    reclaimPolicy: Retain
    config:
      # 14 days. A new replica must read the whole topic within this time, or it could miss deletions.
      delete.retention.ms: "1209600000"
      # Compact more often than by default, because the same keys are written again and again.
      min.cleanable.dirty.ratio: "0.2"
  writeMode: Leader
  leader:
    # A frozen leader is replaced after half of this time, and a crashed one after a tenth.
    leaseSeconds: 3
  replicas: 3
  resources:
    # Each replica holds all keys and values in memory, and needs about 300 bytes more for each key. The store refuses
    # writes that would make it larger than half of the memory limit. `maxBytes` sets another size limit.
    requests:
      cpu: 500m
      memory: 1Gi
    limits:
      memory: 1Gi
  networkPolicy:
    # Only pods of this namespace may connect. They also need credentials: see access/users.yaml.
    clients:
      - podSelector: {}
  podTemplate:
    labels:
      team: accounts
    topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/component: replica
            sharedlog.dev/store: accounts
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
        labelSelector:
          matchLabels:
            app.kubernetes.io/component: replica
            sharedlog.dev/store: accounts
