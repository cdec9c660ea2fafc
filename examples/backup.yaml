# A store that is backed up every hour, and can be copied or undone at any moment of the last day.
# The same manifest serves the first day and a disaster: a new topic gets the newest backup, if the folder has one.
# The Secret backup-storage has AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. docs/backup.md has the steps.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: invoices
spec:
  kafka:
    bootstrapServers: kafka.kafka.svc:9092
  history:
    retentionSeconds: 1d
  backup:
    schedule: "0 * * * *"
    destination:
      url: s3://backups/invoices/
      region: eu-central-1
      secretRef:
        name: backup-storage
    retention:
      count: 24
      maxAgeSeconds: 7d
  bootstrap:
    backup:
      url: s3://backups/invoices/
      allowEmpty: true
      region: eu-central-1
      secretRef:
        name: backup-storage
