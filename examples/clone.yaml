# A new store with the data that the store `invoices` of this namespace had at 14:05. That store is only read.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: invoices-before
spec:
  kafka:
    bootstrapServers: kafka.kafka.svc:9092
  bootstrap:
    store:
      name: invoices
      time: "2026-03-01T14:05:00Z"
