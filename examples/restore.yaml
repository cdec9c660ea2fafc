# A new store from the newest backup of backup.yaml. Its Kafka, cluster and namespace may all be new.
# To bring back a lost store under its own name, add this `bootstrap` to its manifest instead.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: invoices-restored
spec:
  kafka:
    bootstrapServers: kafka.kafka.svc:9092
  bootstrap:
    backup:
      url: s3://backups/invoices/
      region: eu-central-1
      secretRef:
        name: backup-storage
