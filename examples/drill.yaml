# A drill: a second store from the newest backup of backup.yaml, beside the original.
# Its topic is deleted with it, so that the next drill restores a backup again.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: invoices-drill
spec:
  kafka:
    bootstrapServers: kafka.kafka.svc:9092
  topic:
    reclaimPolicy: Delete
    allowDataLoss: true
  bootstrap:
    backup:
      url: s3://backups/invoices/
      store: invoices
      region: eu-central-1
      secretRef:
        name: backup-storage
