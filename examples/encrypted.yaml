# A store whose topic only its replicas can read. Create the key first, and keep a copy outside the cluster:
#   openssl rand -base64 32 > first.key
#   kubectl create secret generic passwords-keys --from-file=first=first.key
# To change the key, add an entry to the Secret, and name it in `key`. Keep all of status.encryption.neededKeys.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: passwords
spec:
  kafka:
    bootstrapServers: kafka.kafka.svc:9092
  encryption:
    secretName: passwords-keys
    key: first
