# A Strimzi user with a password, and a store that logs in with the user's Secret. The topic is in topic.yaml.
apiVersion: kafka.strimzi.io/v1 # v1beta2 with an older Strimzi
kind: KafkaUser
metadata:
  name: prices # Strimzi creates a Secret of this name
  namespace: kafka
  labels:
    strimzi.io/cluster: my-cluster
spec:
  authentication:
    type: scram-sha-512
  authorization:
    type: simple
    # Only Strimzi creates, alters and deletes the topic.
    acls:
      - resource: {type: topic, name: kafka.prices, patternType: literal}
        operations: [Read, Write, DescribeConfigs]
      - resource: {type: transactionalId, name: sharedlogkv-kafka.prices, patternType: literal}
        operations: [Write]
---
apiVersion: sharedlog.dev/v1alpha1
kind: SharedLogKV
metadata:
  name: prices
  namespace: kafka # the namespace of the Secrets
spec:
  kafka:
    bootstrapServers: my-cluster-kafka-bootstrap.kafka.svc:9093 # a listener with TLS and the authentication scram-sha-512
    tls:
      # The brokers' CA. Do not use a ca.crt from the user's Secret: that CA signs only clients.
      caSecretRef: {name: my-cluster-cluster-ca-cert, key: ca.crt}
      trustReplacedCAs: true # the brokers still use the former CA while Strimzi replaces it
    sasl:
      mechanism: SCRAM-SHA-512
      username: prices
      passwordSecretRef: {name: prices, key: password}
  topic:
    driftPolicy: Warn # report a wrong setting, and leave its correction to the KafkaTopic
  replicas: 3
