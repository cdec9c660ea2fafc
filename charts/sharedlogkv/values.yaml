# README.md explains each value. Helm rejects values that are not in values.schema.json.

crds:
  enabled: true
  keep: true

image:
  repository: localhost/sharedlogkv
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
replicaImage: ""

replicas: 2
podDisruptionBudget:
  enabled: true

clusterName: ""
watchNamespaces: []
topicPrefixes: ["{namespace}."]
extraTopicPrefixes: {}
workers: 8
resyncSeconds: 15
logLevel: info

upgrade:
  pauseSeconds: ""
  timeoutSeconds: ""
  maxWaveSize: ""

networkPolicy:
  enabled: true
  monitoring:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring

rbac:
  create: true
  aggregateRoles: true
  outliveNamespaces: false
  serviceAccountTokens: true
serviceAccount:
  create: true
  name: ""
  annotations: {}

httpPort: 8081
metrics:
  service:
    enabled: false
    annotations: {}
  podMonitor:
    enabled: false
    interval: 30s
    labels: {}
  prometheusRule:
    enabled: false
    runbookUrl: docs/operations.md
    labels: {}
  grafanaDashboard:
    enabled: false
    namespace: ""
    labels: {}
    annotations: {}

resources:
  requests:
    cpu: 50m
    memory: 128Mi
  limits:
    memory: 512Mi
podSecurityContext:
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
priorityClassName: ""
extraEnv: []
