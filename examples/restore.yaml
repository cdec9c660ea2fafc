# A new store from the newest backup of backup.yaml. Its Kafka, cluster and namespace may all be new.
# With `time`, it takes the last backup before that moment.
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
      store: invoices
      region: eu-central-1
      secretRef:
        name: backup-storage
