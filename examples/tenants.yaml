# One store for the control planes of Kamaji, which creates a user and a role for each tenant through etcd's API.
#
# Kamaji has one CA for a DataStore: it signs the tenants' certificates with this CA, and trusts no other for the store.
# So create these Secrets first, for example with a CA Issuer of cert-manager:
#
#   tenants-ca       the CA (tls.crt, tls.key)         the DataStore's tlsConfig.certificateAuthority
#   tenants-server   for tenants.NAMESPACE.svc         the DataStore's endpoint is this name with :2379
#   tenants-kamaji   with the common name "kamaji"     the DataStore's tlsConfig.clientCertificate
#
# tenants-server also needs the CA as ca.crt.
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: tenants
spec:
  kafka:
    bootstrapServers: kafka.kafka.svc:9092
  replicas: 3
  resources:
    requests:
      memory: 4Gi
    limits:
      memory: 4Gi
  # Let this cover all quotas, 20 kB more for each, and all other data. Then each tenant can always fill its quota.
  maxBytes: 2Gi
  etcd:
    enabled: true
    userManagement: true
  tls:
    secretRef:
      name: tenants-server
    # The replicas get only this entry, and not the CA's key.
    clientCASecretRef:
      name: tenants-ca
      key: tls.crt
  access:
    users:
      # No tenant's user may have this common name.
      - name: kamaji
        commonNames: [kamaji]
        rules:
          - prefix: ""
            actions: [admin]
        # Kamaji copies all keys of a tenant that moves to this store.
        limits:
          writeBytesPerSecond: 0
    limits:
      writeBytesPerSecond: 2Mi
      readBytesPerSecond: 20Mi
    # For a tenant's keys and leases. A role for a wider prefix, such as /, takes no room from the tenants.
    defaultQuotaBytes: 100Mi
    quotas:
      # A tenant's prefix is its dataStoreSchema between slashes.
      - prefix: /acme/
        maxBytes: 500Mi
