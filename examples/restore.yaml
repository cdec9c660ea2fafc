# Brings back the store of backup.yaml from its newest backup, also on another Kafka, and continues its backups.
# If the store's topic still exists, the store serves it, and nothing is restored.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: settings
spec:
  kafka:
    bootstrapServers: kafka.kafka.svc:9092
  bootstrap:
    backup: &storage
      url: s3://backups/settings/
      region: eu-central-1
      secretRef:
        name: backup-storage
  backup:
    schedule: "0 * * * *"
    destination: *storage
    retention:
      count: 24
      maxAgeSeconds: 7d
