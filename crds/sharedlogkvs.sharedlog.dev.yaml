# The API of SharedLogKV. Written by hand; `make generate` derives the chart's copy and the reference from it.
# Schemas that occur more than once are YAML anchors (&name ... *name), defined where they first occur.
#
# The operator converts text to canonical values (core/model/spec_forms.py), so the rules here must accept all spellings:
# - An enum lists its canonical words first, and then the other letter cases of older words. A new word has only one
#   spelling. Rules compare in lower case.
# - `minimum` and `maximum` apply only to numbers, so a rule repeats them for text. CEL needs a unit in a duration,
#   so the rule appends ".0s": "60" becomes "60.0s", and "1m" becomes "1m.0s", which is one minute plus zero seconds.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: sharedlogkvs.sharedlog.dev
spec:
  group: sharedlog.dev
  scope: Namespaced
  names:
    kind: SharedLogKV
    listKind: SharedLogKVList
    plural: sharedlogkvs
    singular: sharedlogkv
    shortNames: [slkv]
    categories: [sharedlog]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
        scale:
          specReplicasPath: .spec.replicas
          statusReplicasPath: .status.replicas
          labelSelectorPath: .status.selector
      additionalPrinterColumns:
        - name: Ready
          type: string
          description: >-
            Ready replicas and desired replicas.
          jsonPath: .status.replicaSummary
        - name: Status
          type: string
          description: The reason of the condition Ready.
          jsonPath: .status.conditions[?(@.type=="Ready")].reason
        - name: Leader
          type: string
          description: Name of the leader's pod, with writeMode Leader.
          jsonPath: .status.leader.name
        - name: Lag
          type: integer
          description: Seconds by which the slowest ready replica is behind the topic.
          jsonPath: .status.lagSeconds
        - name: Backup
          type: date
          description: Age of the last good backup.
          jsonPath: .status.backup.lastSuccess.completionTime
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
        - name: Available
          type: string
          priority: 1
          description: True if clients can read and write.
          jsonPath: .status.conditions[?(@.type=="Available")].status
        - name: BackedUp
          type: string
          priority: 1
          description: False if backups fail or are overdue.
          jsonPath: .status.conditions[?(@.type=="BackedUp")].status
        - name: Mode
          type: string
          priority: 1
          description: The write mode.
          jsonPath: .spec.writeMode
        - name: Topic
          type: string
          priority: 1
          description: The Kafka topic that holds the data.
          jsonPath: .status.topic.name
        - name: Scaling
          type: string
          priority: 1
          description: The rule of the autoscaler's last decision.
          jsonPath: .status.conditions[?(@.type=="ScalingActive")].reason
      schema:
        openAPIV3Schema:
          type: object
          description: A key-value store whose data is one compacted Kafka topic, served by stateless replicas.
          required: [spec]
          x-kubernetes-validations:
            - rule: self.metadata.name.size() <= 52
              message: metadata.name must have at most 52 characters, because it is the prefix of pod names
            - rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
              message: >-
                metadata.name must begin with a letter and contain only lower-case letters, digits and '-', because it
                is also the name of a Service
            - rule: >-
                !has(self.spec.bootstrap) || !has(self.spec.bootstrap.store) || !has(self.spec.bootstrap.store.name) ||
                self.spec.bootstrap.store.name != self.metadata.name
              message: spec.bootstrap.store.name must name another store
            - rule: >-
                !has(self.spec.encryption) ||
                ['-operator', '-admin', '-replica'].all(end, self.spec.encryption.secretName != self.metadata.name + end) &&
                (!has(self.spec.access.users) ||
                self.spec.access.users.all(user, !has(user.secretName) || user.secretName != self.spec.encryption.secretName))
              message: spec.encryption.secretName names a Secret that the operator writes and deletes; choose another name
            - rule: >-
                (has(self.spec.topic.name) ? self.spec.topic.name : '') ==
                (has(oldSelf.spec.topic.name) ? oldSelf.spec.topic.name : '') ||
                has(self.spec.topic.moveFrom) || has(oldSelf.spec.topic.moveFrom) ||
                has(oldSelf.status) && (has(oldSelf.status.rescue) && oldSelf.status.rescue.state == 'Holding' ||
                has(oldSelf.status.topic) && (has(oldSelf.status.topic.rescued) ||
                has(self.spec.topic.name) && self.spec.topic.name == oldSelf.status.topic.name))
              message: spec.topic.name is immutable; to move the store, also set spec.topic.moveFrom to status.topic.id
          properties:
            apiVersion:
              type: string
            kind:
              type: string
            metadata:
              type: object
            spec:
              type: object
              description: Desired state of the store.
              required: [kafka]
              x-kubernetes-validations:
                - rule: oldSelf.writeMode.lowerAscii() != 'readonly' || self.writeMode.lowerAscii() == 'readonly'
                  message: >-
                    writeMode cannot be changed from ReadOnly, because the topic belongs to another application; delete
                    this SharedLogKV and create it with the new mode
                - rule: self.writeMode.lowerAscii() != 'readonly' || self.topic.reclaimPolicy.lowerAscii() != 'delete'
                  message: >-
                    topic.reclaimPolicy must be Retain with writeMode ReadOnly, because the topic belongs to another
                    application
                - rule: >-
                    has(self.tls.clientCASecretRef) || !has(self.access.users) ||
                    self.access.users.all(user, !has(user.commonNames))
                  message: commonNames needs tls.clientCASecretRef, the CA that signs the client certificates
                - rule: "!has(self.etcd) || !self.etcd.enabled || self.writeMode.lowerAscii() == 'leader'"
                  message: etcd.enabled needs writeMode Leader, because etcd's transactions and leases need a leader
                - rule: >-
                    !has(self.etcd) || !has(self.etcd.userManagement) || !self.etcd.userManagement ||
                    self.access.mode.lowerAscii() != 'open'
                  message: >-
                    etcd.userManagement needs access.mode Authenticated, because an open store gives every client all
                    keys
                - rule: >-
                    !has(self.access.defaultQuotaBytes) ||
                    has(self.etcd) && has(self.etcd.userManagement) && self.etcd.userManagement
                  message: >-
                    access.defaultQuotaBytes applies only to roles from etcd's API; set etcd.userManagement, or name the
                    prefixes in access.quotas
                - rule: >-
                    !has(self.startFrom) || self.startFrom.lowerAscii() == 'log' ||
                    self.writeMode.lowerAscii() == 'leader'
                  message: startFrom Peer needs writeMode Leader, because only a leader writes the digest that checks a copy
                - rule: "!has(self.bootstrap) || self.writeMode.lowerAscii() == 'leader'"
                  message: bootstrap needs writeMode Leader, because only a leader can restore versions and leases
                - rule: "!has(self.history) || !has(self.history.retentionSeconds) || self.writeMode.lowerAscii() != 'readonly'"
                  message: >-
                    history.retentionSeconds has no effect with writeMode ReadOnly, because the operator never changes the
                    topic; set min.compaction.lag.ms on the topic
                - rule: >-
                    !has(self.history) || !has(self.history.retentionSeconds) || !has(self.topic.config) ||
                    !('min.compaction.lag.ms' in self.topic.config)
                  message: history.retentionSeconds sets min.compaction.lag.ms; remove this setting from topic.config
                - rule: >-
                    !has(self.kafka.sasl) || self.kafka.sasl.mechanism.lowerAscii() != 'oauthbearer' ||
                    has(self.kafka.sasl.oauth) && !has(self.kafka.sasl.oauth.clientAssertion) ||
                    has(self.podTemplate) && has(self.podTemplate.serviceAccountName) &&
                    self.podTemplate.serviceAccountName != ''
                  message: >-
                    a Kafka login without a password needs podTemplate.serviceAccountName, because the store logs in as
                    this service account
              properties:
                kafka:
                  type: object
                  description: The Kafka cluster that holds the topic.
                  required: [bootstrapServers]
                  x-kubernetes-validations:
                    - rule: "!has(self.sasl) || self.sasl.mechanism.lowerAscii() != 'plain' || has(self.tls)"
                      message: >-
                        sasl.mechanism PLAIN needs tls, because it does not encrypt the password; set tls to {} to use
                        the system's CAs
                    - rule: "!has(self.sasl) || self.sasl.mechanism.lowerAscii() != 'oauthbearer' || has(self.tls)"
                      message: >-
                        sasl.mechanism OAUTHBEARER needs tls, because it does not encrypt the token; set tls to {} to
                        use the system's CAs
                    - rule: "!has(self.clientPropertiesSecretRef) || !has(self.tls) && !has(self.sasl)"
                      message: clientPropertiesSecretRef holds the whole login; remove tls and sasl
                    - rule: >-
                        !self.bootstrapServers.matches('(?i)SSL://') || has(self.tls) ||
                        has(self.clientPropertiesSecretRef)
                      message: a broker with the prefix SSL:// or SASL_SSL:// needs tls; set it to {} for the system's CAs
                    - rule: >-
                        !self.bootstrapServers.matches('(?i)SASL_[A-Z]+://') || has(self.sasl) ||
                        has(self.clientPropertiesSecretRef)
                      message: a broker with the prefix SASL_PLAINTEXT:// or SASL_SSL:// needs sasl
                  properties:
                    bootstrapServers:
                      type: string
                      description: >-
                        Brokers for the first connection, as host:port, separated by commas or spaces. The default port
                        is 9092. Enclose IPv6 addresses in brackets. A prefix such as SASL_SSL:// needs the matching
                        fields tls and sasl.
                      maxLength: 1024
                      # Each broker has an optional prefix, a host, an optional port from 1 to 65535, and a separator.
                      # A host is a name, an IPv4 address, or an IPv6 address in brackets.
                      pattern: "(?i)^ *(((SASL_)?(PLAINTEXT|SSL)://)?\
                        ([a-z0-9]([a-z0-9._-]*[a-z0-9])?|\\[[0-9a-f]{0,4}(:[0-9a-f.]{0,15}){2,8}\\])\
                        (:([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?\
                        ([, \\t\\n]+|$))+$"
                      x-kubernetes-validations:
                        - rule: "!self.matches('(^|[, \\\\t\\\\n])[0-9]+([, \\\\t\\\\n]|$)')"
                          message: a port follows its host after a colon, as in kafka:9092
                    tls:
                      type: object
                      description: >-
                        Enables TLS, and verifies the certificates and host names of the brokers. Set it to {} to trust
                        the system's certificate authorities (CAs). If unset, connections are not encrypted.
                      x-kubernetes-validations:
                        - rule: "!has(self.trustReplacedCAs) || !self.trustReplacedCAs || has(self.caSecretRef)"
                          message: trustReplacedCAs needs caSecretRef
                      properties:
                        caSecretRef:
                          type: object
                          description: >-
                            Secret with the CA certificates that verify the brokers. Defaults to the system's CAs.
                          required: [name]
                          properties:
                            name: &secretName
                              type: string
                              description: Name of a Secret in the namespace of this resource.
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            key:
                              type: string
                              description: Key in the Secret that contains the PEM-encoded CA certificates.
                              default: ca.crt
                              maxLength: 253
                              pattern: &secretEntry ^[-._a-zA-Z0-9]+$
                        trustReplacedCAs:
                          type: boolean
                          description: >-
                            Also trusts entries such as ca-2027-01-31T10-00-00Z.crt in the Secret of caSecretRef, where
                            Strimzi keeps a CA while it replaces it. The replicas then mount the whole Secret, so it must
                            not have the CA's private key. Defaults to false.
                        clientCertificateSecretRef:
                          type: object
                          description: >-
                            Secret with a client certificate for mutual TLS. If unset, no certificate is sent.
                          required: [name]
                          properties:
                            name: *secretName
                            certificate:
                              type: string
                              description: >-
                                Key in the Secret that contains the PEM-encoded certificate and its chain. For a user of
                                Strimzi, it is user.crt.
                              default: tls.crt
                              maxLength: 253
                              pattern: *secretEntry
                            privateKey:
                              type: string
                              description: >-
                                Key in the Secret that contains the PEM-encoded, unencrypted private key. For a user of
                                Strimzi, it is user.key.
                              default: tls.key
                              maxLength: 253
                              pattern: *secretEntry
                    sasl:
                      type: object
                      description: >-
                        SASL authentication. If unset, SASL is not used. A client certificate can be used at the same
                        time.
                      required: [mechanism]
                      x-kubernetes-validations:
                        - rule: >-
                            self.mechanism.lowerAscii() != 'oauthbearer' ||
                            [has(self.oauth), has(self.awsIam), has(self.google), has(self.serviceAccountToken)]
                            .exists_one(isSet, isSet)
                          message: >-
                            exactly one of sasl.awsIam, sasl.google, sasl.serviceAccountToken and sasl.oauth must be set
                            with the mechanism OAUTHBEARER
                        - rule: >-
                            self.mechanism.lowerAscii() == 'oauthbearer' || !has(self.oauth) && !has(self.awsIam) &&
                            !has(self.google) && !has(self.serviceAccountToken) && !has(self.extensions)
                          message: >-
                            awsIam, google, serviceAccountToken, oauth and extensions work with the mechanism
                            OAUTHBEARER, and with no other
                        - rule: >-
                            has(self.username) || self.mechanism.lowerAscii() == 'oauthbearer' &&
                            (!has(self.oauth) || has(self.oauth.clientAssertion))
                          fieldPath: .username
                          reason: FieldValueRequired
                          message: set the Kafka user, or with sasl.oauth the client id
                        - rule: >-
                            has(self.passwordSecretRef) || self.mechanism.lowerAscii() == 'oauthbearer' &&
                            (!has(self.oauth) || has(self.oauth.clientAssertion))
                          fieldPath: .passwordSecretRef
                          reason: FieldValueRequired
                          message: name the Secret with the password, or with sasl.oauth the client secret
                        - rule: >-
                            !has(self.awsIam) && !has(self.google) && !has(self.serviceAccountToken) ||
                            !has(self.username) && !has(self.passwordSecretRef)
                          message: >-
                            awsIam, google and serviceAccountToken log in as the pods' service account; remove username
                            and passwordSecretRef
                        - rule: "!has(self.oauth) || !has(self.oauth.clientAssertion) || !has(self.passwordSecretRef)"
                          message: oauth.clientAssertion replaces the client secret; remove passwordSecretRef
                      properties:
                        mechanism:
                          type: string
                          description: >-
                            The SASL mechanism. The brokers' listener must have it enabled. PLAIN and OAUTHBEARER need
                            tls.
                          maxLength: 16
                          enum: [PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, plain, scram-sha-256, scram-sha-512,
                            oauthbearer, Plain, Scram-sha-256, Scram-sha-512, Oauthbearer]
                        username:
                          type: string
                          description: Name of the Kafka user. With oauth, the client id; optional with an assertion.
                          maxLength: 255
                          pattern: ^[!-~]([ -~]*[!-~])?$
                        passwordSecretRef:
                          type: object
                          description: Secret with the user's password. With oauth, the client secret.
                          required: [name]
                          properties:
                            name: *secretName
                            key:
                              type: string
                              description: Key in the Secret that contains the password. A line break at the end is ignored.
                              default: password
                              maxLength: 253
                              pattern: *secretEntry
                        oauth:
                          type: object
                          description: Source of the access tokens for OAUTHBEARER (client credentials grant).
                          required: [tokenUrl]
                          properties:
                            tokenUrl:
                              type: string
                              description: The https URL of the token endpoint. Redirects are not followed.
                              maxLength: 1024
                              x-kubernetes-validations:
                                - rule: >-
                                    (self.contains(':/') ? self : 'https://' + self)
                                    .matches('^https://[][A-Za-z0-9.:-]+(/[-A-Za-z0-9._~%/?=&:@+,]*)?$')
                                  message: tokenUrl must be an https URL without a user, a password or a fragment
                            audience:
                              type: string
                              description: >-
                                Audience to ask for, which Auth0 needs. Replicas of an image without
                                --kafka-oauth-audience ask for none.
                              maxLength: 1024
                              pattern: ^[!-~]([ -~]*[!-~])?$
                            scope:
                              type: string
                              description: Scopes to ask for, separated by spaces.
                              maxLength: 1024
                              pattern: ^[!-~]([ -~]*[!-~])?$
                            caSecretRef:
                              type: object
                              description: >-
                                Secret with the CA certificates that verify the token endpoint. Defaults to the system's
                                CAs.
                              required: [name]
                              properties:
                                name: *secretName
                                key:
                                  type: string
                                  description: Key in the Secret that contains the PEM-encoded CA certificates.
                                  default: ca.crt
                                  maxLength: 253
                                  pattern: *secretEntry
                            clientAssertion:
                              type: object
                              description: >-
                                Sends a token of the pods' service account instead of a client secret (RFC 7523).
                              required: [audience]
                              properties:
                                audience: &tokenAudience
                                  type: string
                                  description: >-
                                    Audience of the service account's token. The service account must list it in its
                                    annotation sharedlog.dev/kafka-audiences. The API server's own audiences are refused.
                                  maxLength: 512
                                  pattern: ^[-A-Za-z0-9._~:/?#@%=&+]+$
                        awsIam:
                          type: object
                          description: >-
                            Logs in to Amazon MSK with IAM. The pods' service account assumes a role, with a token for
                            the audience sts.amazonaws.com.
                          required: [roleArn]
                          properties:
                            roleArn:
                              type: string
                              description: The IAM role. Its trust policy must name the pods' service account.
                              maxLength: 2048
                              x-kubernetes-validations:
                                - rule: self.matches('^arn:aws[-a-z]*:iam::[0-9]{12}:role/[-A-Za-z0-9_+=,.@/]+$')
                                  message: roleArn must have the form arn:aws:iam::123456789012:role/NAME
                            region:
                              type: string
                              description: AWS region of the cluster. Defaults to the region in the brokers' host names.
                              maxLength: 32
                              x-kubernetes-validations:
                                - rule: self.matches('^[a-z]+(-[a-z]+)+-[0-9]+$')
                                  message: region must be an AWS region, such as eu-west-1
                        google:
                          type: object
                          description: >-
                            Logs in to Google's Managed Service for Apache Kafka. The pods' service account acts as a
                            Google service account, by workload identity federation.
                          required: [workloadIdentityProvider, serviceAccountEmail]
                          properties:
                            workloadIdentityProvider:
                              type: string
                              description: >-
                                The provider that trusts this cluster, as
                                //iam.googleapis.com/projects/NUMBER/locations/global/workloadIdentityPools/POOL/providers/NAME,
                                which is also the token's audience. On GKE, it is
                                identitynamespace:PROJECT.svc.id.goog:https://container.googleapis.com/v1/projects/PROJECT/locations/LOCATION/clusters/NAME,
                                and the audience is PROJECT.svc.id.goog.
                              maxLength: 512
                              x-kubernetes-validations:
                                - rule: >-
                                    self.matches('^((https:)?//iam[.]googleapis[.]com/)?projects/[0-9]+/locations/[-a-z0-9]+/workloadIdentityPools/[-a-z0-9]+/providers/[-a-z0-9]+$') ||
                                    self.matches('^identitynamespace:[-a-z0-9.]+:https://[-A-Za-z0-9./]+$')
                                  message: >-
                                    workloadIdentityProvider must have the form
                                    projects/NUMBER/locations/global/workloadIdentityPools/POOL/providers/NAME, or on GKE
                                    identitynamespace:PROJECT.svc.id.goog:CLUSTER_URL
                            serviceAccountEmail:
                              type: string
                              description: >-
                                The Google service account, which is the Kafka user. The pods' service account needs the
                                role roles/iam.workloadIdentityUser on it.
                              maxLength: 254
                              pattern: ^[-a-z0-9._]+@[-a-z0-9.]+$
                        serviceAccountToken:
                          type: object
                          description: >-
                            Sends a token of the pods' service account to the brokers, which must trust this cluster as
                            an issuer.
                          required: [audience]
                          properties:
                            audience: *tokenAudience
                        extensions:
                          type: object
                          description: >-
                            SASL extensions that are sent with the token, such as logicalCluster and identityPoolId for
                            Confluent Cloud.
                          maxProperties: 16
                          additionalProperties:
                            type: string
                            maxLength: 1024
                            pattern: ^[-A-Za-z0-9._~:/@+,]+$
                          x-kubernetes-validations:
                            - rule: self.all(key, key.matches('^[A-Za-z]{1,64}$') && key != 'auth')
                              message: >-
                                the name of an extension has only letters and is not auth; write logicalCluster for
                                extension_logicalCluster
                    clientPropertiesSecretRef:
                      type: object
                      description: >-
                        Secret with a client.properties file in Java's or librdkafka's form, instead of tls and sasl.
                        Files that it names, such as a trust store, are entries of the same Secret, by their base names.
                      required: [name]
                      properties:
                        name: *secretName
                        key:
                          type: string
                          description: Key in the Secret that contains the file. Defaults to client.properties.
                          maxLength: 253
                          pattern: *secretEntry
                topic:
                  type: object
                  description: The Kafka topic that holds the data. It has one partition and is compacted.
                  default:
                    replicationFactor: 3
                    minInSyncReplicas: 2
                    adoptionPolicy: IfCompatible
                    driftPolicy: Enforce
                    reclaimPolicy: Retain
                    allowDataLoss: false
                  x-kubernetes-validations:
                    - rule: self.minInSyncReplicas <= self.replicationFactor
                      message: >-
                        topic.minInSyncReplicas may not exceed topic.replicationFactor, which is the number of copies
                    - rule: self.reclaimPolicy.lowerAscii() != 'delete' || self.allowDataLoss
                      message: >-
                        topic.reclaimPolicy Delete needs topic.allowDataLoss true, because deleting the resource then
                        deletes the data
                  properties:
                    name:
                      type: string
                      description: >-
                        Name of the topic. Defaults to "<namespace>.<name>" of this resource. A change needs moveFrom.
                        Must begin with "<namespace>.", unless the operator's settings allow other prefixes.
                      minLength: 1
                      maxLength: 249
                      pattern: ^[a-zA-Z0-9._-]+$
                      x-kubernetes-validations:
                        - rule: self != '.' && self != '..'
                          message: topic.name may not be "." or ".."
                    moveFrom:
                      type: string
                      description: >-
                        Id of the topic to leave, from status.topic.id. The store then moves to the topic, the Kafka
                        and the encryption of this spec, or rescues its data after a loss. Another id moves nothing, so
                        the field may stay. A new resource with this field starts empty only with allowDataLoss.
                      maxLength: 64
                    onLoss:
                      type: string
                      description: >-
                        Policy for a topic that Kafka has lost. With "Rescue", the operator copies the replicas' data
                        into a new topic of the same name, if no write can be missing. The default is "Wait".
                      enum: [Wait, Rescue]
                    replicationFactor:
                      type: integer
                      format: int32
                      description: >-
                        Number of brokers that store a copy of a newly created topic. An existing topic must have at
                        least this replication factor.
                      default: 3
                      minimum: 1
                      maximum: 32
                    minInSyncReplicas:
                      type: integer
                      format: int32
                      description: >-
                        Minimum number of brokers that must have a write before it is acknowledged
                        (min.insync.replicas). The operator raises a lower value on the topic, up to the topic's
                        replication factor. It never lowers the value. Must not exceed replicationFactor.
                      default: 2
                      minimum: 1
                      maximum: 32
                    config:
                      type: object
                      description: >-
                        Additional Kafka settings of the topic, which override the operator's defaults. Later changes on
                        the topic are handled according to driftPolicy. Ignored with writeMode ReadOnly. Not allowed,
                        because the operator sets them: cleanup.policy, message.timestamp.type, min.insync.replicas and
                        unclean.leader.election.enable.
                      maxProperties: 64
                      additionalProperties:
                        type: string
                        maxLength: 1024
                      x-kubernetes-validations:
                        - rule: self.all(key, key.matches('^[a-z][a-z0-9.]{0,127}$'))
                          message: topic.config keys must be names of Kafka topic settings, such as segment.ms
                        - rule: self.all(key, key != 'cleanup.policy')
                          message: topic.config may not set cleanup.policy, which is always "compact"
                        - rule: self.all(key, key != 'min.insync.replicas')
                          message: topic.config may not set min.insync.replicas; use topic.minInSyncReplicas
                        - rule: self.all(key, key != 'message.timestamp.type')
                          message: topic.config may not set message.timestamp.type, which is always "LogAppendTime"
                        - rule: self.all(key, key != 'unclean.leader.election.enable')
                          message: >-
                            topic.config may not set unclean.leader.election.enable, which is always "false", because an
                            unclean election loses acknowledged writes
                    declaredConfig:
                      type: object
                      description: >-
                        Values of settings that Kafka does not report, as its provider confirms them, such as
                        min.insync.replicas. The store's guarantees then rest on these values. They are never sent to
                        Kafka, and a reported value always wins. A change replaces the replicas.
                      maxProperties: 7
                      additionalProperties:
                        type: string
                        maxLength: 19
                      x-kubernetes-validations:
                        - rule: >-
                            self.all(key, key in ['cleanup.policy', 'message.timestamp.type', 'min.compaction.lag.ms',
                            'min.insync.replicas', 'unclean.leader.election.enable', 'max.message.bytes',
                            'delete.retention.ms'])
                          message: >-
                            topic.declaredConfig can have only cleanup.policy, message.timestamp.type,
                            min.compaction.lag.ms, min.insync.replicas, unclean.leader.election.enable,
                            max.message.bytes and delete.retention.ms; to set a value on the topic, use topic.config
                        - rule: >-
                            self.all(key, self[key].matches(key == 'cleanup.policy' ? '^(?i)compact$' :
                            key == 'message.timestamp.type' ? '^(?i)(LogAppendTime|CreateTime)$' :
                            key == 'unclean.leader.election.enable' ? '^(?i)(false|true)$' : '^[0-9]+$'))
                          message: >-
                            topic.declaredConfig needs "compact" for cleanup.policy, "LogAppendTime" or "CreateTime" for
                            message.timestamp.type, "false" or "true" for unclean.leader.election.enable, and whole
                            numbers for the other settings
                    adoptionPolicy:
                      type: string
                      description: >-
                        Policy for a topic that already exists. "Never" refuses the topic. "IfCompatible" adopts it if
                        its settings satisfy this spec. "Always" adopts any topic with one partition and corrects its
                        settings, if driftPolicy allows it. A change of cleanup.policy also requires allowDataLoss.
                        Ignored with writeMode ReadOnly.
                      default: IfCompatible
                      maxLength: 16
                      enum: [Never, IfCompatible, Always, never, ifCompatible, always, ifcompatible, NEVER,
                        IFCOMPATIBLE, ALWAYS]
                    driftPolicy:
                      type: string
                      description: >-
                        Policy for topic settings that differ from this spec. "Enforce" corrects the topic. "Warn" only
                        reports the difference. On an adopted topic, a change of cleanup.policy also requires
                        allowDataLoss. Only the settings in this spec and the settings that every store requires are
                        corrected.
                      default: Enforce
                      maxLength: 16
                      enum: [Enforce, Warn, enforce, warn, ENFORCE, WARN]
                    allowDataLoss:
                      type: boolean
                      description: >-
                        Allows steps that can lose data. These are reclaimPolicy Delete, the annotation
                        sharedlog.dev/accept-topic-loss, the take-over of a replaced topic, a rescue from replicas that
                        may lack data, and a change of cleanup.policy on an adopted topic. Compaction deletes records
                        without a key and all but the newest record of each key.
                      default: false
                    reclaimPolicy:
                      type: string
                      description: >-
                        Policy for the topic and its data when this resource is deleted. "Retain" keeps the topic.
                        "Delete" requires allowDataLoss. It deletes the topic if the operator created it for this store,
                        no other store uses it, and a running replica confirms that this store owns it.
                      default: Retain
                      maxLength: 16
                      enum: [Retain, Delete, retain, delete, RETAIN, DELETE]
                writeMode:
                  type: string
                  description: >-
                    Selects which replicas write to the topic. With "Leader", replicas forward all writes to an elected
                    leader, and conditional writes are supported. With "Leaderless", every replica appends unconditional
                    writes, and the last write of a key wins. With "ReadOnly", the replicas serve an existing topic that
                    another application writes. Cannot be changed from ReadOnly. ReadOnly excludes topic.reclaimPolicy
                    Delete.
                  default: Leader
                  maxLength: 16
                  enum: [Leader, Leaderless, ReadOnly, leader, leaderless, readOnly, readonly, LEADER, LEADERLESS,
                    READONLY]
                leader:
                  type: object
                  description: Settings of the leader election. Used only with writeMode Leader.
                  default: {leaseSeconds: 3}
                  properties:
                    leaseSeconds:
                      x-kubernetes-int-or-string: true
                      description: >-
                        Duration of the leader's lease, from 2 to 60 seconds. The leader keeps its term through an outage
                        of Kafka of up to twice this time. With a longer lease, a failover takes longer.
                      default: 3
                      maxLength: 32
                      # `m` must be in lower case, because M may mean months.
                      pattern: &duration "(?i)^([0-9]{1,9}|([0-9]{1,7}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$"
                      x-kubernetes-validations:
                        - rule: >-
                            type(self) == int ? self >= 2 && self <= 60 : duration(self.lowerAscii() + '.0s') >=
                            duration('2s') && duration(self.lowerAscii() + '.0s') <= duration('60s')
                          message: >-
                            leader.leaseSeconds must be from 2 to 60; a shorter lease can expire before a busy leader
                            renews it
                reads:
                  type: object
                  description: Defaults and limits of reads.
                  default: {defaultConsistency: Eventual, maxLagSeconds: 1, shedAtLagSeconds: 30}
                  properties:
                    defaultConsistency:
                      type: string
                      description: >-
                        Consistency level of reads that do not specify a level. "Eventual" includes the writes that the
                        replica has read from the topic. "Bounded" includes all writes acknowledged more than
                        maxLagSeconds ago. "Linearizable" includes all writes acknowledged before the read began.
                        "Session" is a deprecated name of "Eventual".
                      default: Eventual
                      maxLength: 16
                      enum: [Eventual, Bounded, Linearizable, Session, eventual, bounded, linearizable, session,
                        EVENTUAL, BOUNDED, LINEARIZABLE, SESSION]
                    maxLagSeconds:
                      # int-or-string would refuse 0.5, so this field has no type. Such a field can't have rules.
                      x-kubernetes-preserve-unknown-fields: true
                      description: Maximum lag of a Bounded read that does not specify `max_lag_ms`.
                      default: 1
                      minimum: 0.001
                      maximum: 3600
                      # `maximum` does not apply to text, so the pattern limits text to an hour.
                      pattern: "(?i)^(1h|3600s?|([12]?[0-9]{1,3}|3[0-5][0-9]{2})([.][0-9]{1,6})?s?|\
                        [0-9]{1,6}ms|(?-i:60m|[1-5]?[0-9]([.][0-9]{1,6}m|m([1-5]?[0-9]s)?)))$"
                      # `not` refuses booleans, lists, objects, and 0, which passes `minimum` in the API server.
                      # Positive numbers fail its `maximum` and all text fails its lengths, so both stay valid.
                      not: {maximum: 0, minLength: 1, maxLength: 0}
                    shedAtLagSeconds:
                      x-kubernetes-int-or-string: true
                      description: >-
                        Maximum lag that read load may cause. A replica starts to refuse some reads (503) at a quarter
                        of this lag. 0 disables load shedding.
                      default: 30
                      minimum: 0
                      maximum: 3600
                      maxLength: 32
                      pattern: *duration
                      x-kubernetes-validations:
                        - rule: type(self) == int || duration(self.lowerAscii() + '.0s') <= duration('3600s')
                          message: shedAtLagSeconds must be from 0s to 3600s
                    maxLagMs:
                      type: integer
                      format: int32
                      description: >-
                        Deprecated: use reads.maxLagSeconds. This field is the same limit in milliseconds. It applies
                        while reads.maxLagSeconds has its default.
                      minimum: 1
                      maximum: 3600000
                maxLagSeconds:
                  type: integer
                  format: int32
                  description: >-
                    Deprecated: use reads.shedAtLagSeconds, not reads.maxLagSeconds. This field applies while
                    reads.shedAtLagSeconds has its default.
                  minimum: 0
                  maximum: 3600
                suspend:
                  type: boolean
                  description: If true, stops all replicas and keeps the topic. Set it to false to resume the store.
                  default: false
                replicas:
                  type: integer
                  format: int32
                  description: >-
                    Desired number of replicas. Each replica holds all data. With autoscaling.mode BuiltIn, this is the
                    initial number, and a change counts only while scaling is paused.
                  default: 3
                  minimum: 1
                  maximum: 100
                autoscaling:
                  type: object
                  description: >-
                    Settings of the built-in autoscaler. They change the number of replicas only with the mode BuiltIn.
                  default:
                    mode: None
                    minReplicas: 2
                    maxReplicas: 10
                    targetLagSeconds: 5
                    catchUpSeconds: 120
                    readUtilization: 75
                    behavior: &scalingBehavior
                      scaleUp: {stabilizationWindowSeconds: 0}
                      scaleDown: {stabilizationWindowSeconds: 300, periodSeconds: 30}
                  x-kubernetes-validations:
                    - rule: self.minReplicas <= self.maxReplicas
                      message: autoscaling.minReplicas may not exceed autoscaling.maxReplicas
                  properties:
                    mode:
                      type: string
                      description: >-
                        None: spec.replicas sets the count, and a HorizontalPodAutoscaler or KEDA may change it.
                        BuiltIn: the operator scales by the lag and its cause, starting at spec.replicas.
                        External is a deprecated name of None.
                      default: None
                      maxLength: 16
                      enum: [None, BuiltIn, External, none, builtIn, external, builtin, NONE, BUILTIN, EXTERNAL]
                    minReplicas:
                      type: integer
                      format: int32
                      description: Minimum number of replicas.
                      default: 2
                      minimum: 1
                      maximum: 100
                    maxReplicas:
                      type: integer
                      format: int32
                      description: >-
                        Maximum number of replicas, not below minReplicas. One extra replica may run while a slow one is
                        replaced.
                      default: 10
                      minimum: 1
                      maximum: 100
                    targetLagSeconds:
                      x-kubernetes-int-or-string: true
                      description: Highest acceptable lag of the replicas behind the topic.
                      default: 5
                      minimum: 1
                      maximum: 3600
                      maxLength: 32
                      pattern: *duration
                      x-kubernetes-validations:
                        - rule: >-
                            type(self) == int || duration(self.lowerAscii() + '.0s') >= duration('1s') &&
                            duration(self.lowerAscii() + '.0s') <= duration('3600s')
                          message: targetLagSeconds must be from 1s to 3600s
                    catchUpSeconds:
                      x-kubernetes-int-or-string: true
                      description: Time allowed for returning to targetLagSeconds.
                      default: 120
                      minimum: 1
                      maximum: 86400
                      maxLength: 32
                      pattern: *duration
                      x-kubernetes-validations:
                        - rule: >-
                            type(self) == int || duration(self.lowerAscii() + '.0s') >= duration('1s') &&
                            duration(self.lowerAscii() + '.0s') <= duration('86400s')
                          message: catchUpSeconds must be from 1s to 86400s
                    readUtilization:
                      type: integer
                      format: int32
                      description: >-
                        Target CPU utilization of a replica in percent, for reads and records together. The rest is a
                        reserve, which costs replicas. Reads always get at least a quarter of the target.
                        In every mode, a replica moves clients only above two thirds of the target.
                      default: 75
                      minimum: 10
                      maximum: 95
                    maxBrokerEgressBytesPerSecond:
                      x-kubernetes-int-or-string: true
                      description: Limits scale-ups by the rate at which all replicas together fetch new records.
                      minimum: 1
                      maxLength: 32
                      pattern: &size "^([0-9]{1,15}[Bb]?|[0-9]{1,6}([.][0-9]{1,6})? ?([KkMGgTt]|[KkMmGgTt]([Ii][Bb]?|[Bb])))$"
                      x-kubernetes-validations:
                        - rule: type(self) == int || self.matches('[1-9]')
                          message: maxBrokerEgressBytesPerSecond must be above 0
                    maxMemory:
                      x-kubernetes-int-or-string: true
                      description: >-
                        Lets the replicas' memory grow up to this limit, such as 4Gi, in every mode. Before the store is
                        full, the operator doubles the request and the limit of spec.resources in a rollout. Replicas
                        without a limit get one in the first step. To shrink, lower or remove this field: the replicas
                        follow as soon as the data fits, but never go below spec.resources.
                      minimum: 134217728
                      maxLength: 32
                      pattern: *size
                      x-kubernetes-validations:
                        - rule: >-
                            type(self) == int || quantity(self.upperAscii().replace(' ', '').replace('B', '').replace('I',
                            'i').replace('K', 'k').replace('ki', 'Ki')).compareTo(quantity('128Mi')) >= 0
                          message: maxMemory must be at least 128Mi
                    behavior:
                      type: object
                      description: Speed of scaling, as in a HorizontalPodAutoscaler.
                      default: *scalingBehavior
                      properties:
                        scaleUp:
                          type: object
                          description: Behavior when adding replicas.
                          default: {stabilizationWindowSeconds: 0}
                          properties:
                            stabilizationWindowSeconds:
                              x-kubernetes-int-or-string: true
                              description: A scale-up uses the lowest count that was needed within this time.
                              default: 0
                              minimum: 0
                              maximum: 3600
                              maxLength: 32
                              pattern: *duration
                              x-kubernetes-validations:
                                - rule: type(self) == int || duration(self.lowerAscii() + '.0s') <= duration('3600s')
                                  message: stabilizationWindowSeconds must be from 0s to 3600s
                        scaleDown:
                          type: object
                          description: Behavior when removing replicas. They are removed one at a time.
                          default: {stabilizationWindowSeconds: 300, periodSeconds: 30}
                          properties:
                            stabilizationWindowSeconds:
                              x-kubernetes-int-or-string: true
                              description: A scale-down keeps the highest count that was needed within this time.
                              default: 300
                              minimum: 0
                              maximum: 3600
                              maxLength: 32
                              pattern: *duration
                              x-kubernetes-validations:
                                - rule: type(self) == int || duration(self.lowerAscii() + '.0s') <= duration('3600s')
                                  message: stabilizationWindowSeconds must be from 0s to 3600s
                            periodSeconds:
                              x-kubernetes-int-or-string: true
                              description: Minimum time between two scale-downs.
                              default: 30
                              minimum: 1
                              maximum: 1800
                              maxLength: 32
                              pattern: *duration
                              x-kubernetes-validations:
                                - rule: >-
                                    type(self) == int || duration(self.lowerAscii() + '.0s') >= duration('1s') &&
                                    duration(self.lowerAscii() + '.0s') <= duration('1800s')
                                  message: periodSeconds must be from 1s to 1800s
                startFrom:
                  type: string
                  description: >-
                    Source of a new replica's data. With "Peer", it copies the data of a running replica and checks it
                    against the topic, or else loads a snapshot from the topic. If this fails, or with "Log", it reads
                    the whole topic. The default is Peer with writeMode Leader, and otherwise Log. A change restarts the
                    replicas one by one.
                  maxLength: 8
                  enum: [Peer, Log, peer, log, PEER, LOG]
                logSnapshots:
                  type: boolean
                  description: >-
                    Whether the leader appends snapshots to the topic, which shorten a start after the loss of all pods.
                    Defaults to true. A change restarts the replicas one by one.
                maxBytes:
                  x-kubernetes-int-or-string: true
                  description: >-
                    Size limit of the store, such as 1Gi. It counts all keys and values, and a fixed amount for each
                    key. A write that would make the store larger than the limit is refused (507). The default is half
                    of the replicas' memory limit, or half of the node's memory if they have none. A write that
                    creates neither a key nor a lease may exceed the limit by a tenth, and deletions always succeed. A
                    change restarts the replicas one by one.
                  minimum: 1048576
                  maxLength: 32
                  pattern: *size
                  x-kubernetes-validations:
                    - rule: >-
                        type(self) == int || quantity(self.upperAscii().replace(' ', '').replace('B', '').replace('I',
                        'i').replace('K', 'k').replace('ki', 'Ki')).compareTo(quantity('1Mi')) >= 0
                      message: maxBytes must be at least 1Mi
                image:
                  type: string
                  description: >-
                    Container image of the replicas. Defaults to the replica image configured in the operator.
                  minLength: 1
                  maxLength: 1024
                  pattern: ^\S+$
                resources:
                  type: object
                  description: >-
                    Compute resources of each replica. All keys and values must fit into its memory. A replica uses at
                    most about one CPU.
                  default:
                    requests: {cpu: 100m, memory: 256Mi}
                  x-kubernetes-validations:
                    - rule: >-
                        !has(self.requests) || !has(self.limits) || self.requests.all(key, !(key in self.limits) ||
                        quantity(string(self.requests[key])).compareTo(quantity(string(self.limits[key]))) <= 0)
                      message: resources.requests may not exceed resources.limits
                  properties:
                    requests: &quantities
                      type: object
                      description: Quantities by resource name, such as cpu or memory.
                      # With 16, the rule above exceeds the cost budget of Kubernetes 1.29.
                      maxProperties: 12
                      additionalProperties:
                        x-kubernetes-int-or-string: true
                        anyOf: [{type: integer}, {type: string}]
                        minimum: 0
                        maxLength: 64
                        pattern: ^\+?([0-9]+|[0-9]+\.[0-9]*|\.[0-9]+)(([KMGTPE]i)|[numkMGTPE]|([eE][-+]?[0-9]+))?$
                    limits: *quantities
                podTemplate:
                  type: object
                  description: >-
                    Additions to the replicas' pods. The operator checks them in a dry run of the Deployment, and
                    reports mistakes with the reason ChildRefused.
                  x-kubernetes-validations:
                    - rule: >-
                        !has(self.dnsPolicy) || self.dnsPolicy != 'None' ||
                        has(self.dnsConfig) && has(self.dnsConfig.nameservers) && size(self.dnsConfig.nameservers) > 0
                      message: podTemplate.dnsPolicy None needs dnsConfig.nameservers
                  properties:
                    labels:
                      type: object
                      description: >-
                        Additional labels of the pods. The labels that the operator sets are not allowed.
                      maxProperties: 64
                      additionalProperties: &labelValue
                        type: string
                        maxLength: 63
                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      x-kubernetes-validations:
                        - rule: &notTheOperatorsLabels >-
                            self.all(key, !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/instance',
                            'app.kubernetes.io/component', 'app.kubernetes.io/managed-by']) &&
                            !key.startsWith('sharedlog.dev/'))
                          message: >-
                            podTemplate.labels may not set app.kubernetes.io/name, instance, component, managed-by or
                            sharedlog.dev/*, because the operator selects pods by these labels
                        - &keysAreQualifiedNames
                          rule: >-
                            self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                          message: >-
                            a key must be a name with an optional DNS subdomain prefix, such as example.com/my-name
                    annotations:
                      type: object
                      description: Annotations of the pods.
                      maxProperties: 64
                      additionalProperties:
                        type: string
                        maxLength: 16384
                      x-kubernetes-validations:
                        - *keysAreQualifiedNames
                    nodeSelector:
                      type: object
                      description: Labels that a node must have to run a replica.
                      maxProperties: 64
                      additionalProperties: *labelValue
                      x-kubernetes-validations:
                        - *keysAreQualifiedNames
                    tolerations:
                      type: array
                      description: Tolerations of the pods.
                      maxItems: 64
                      items:
                        type: object
                        x-kubernetes-validations:
                          - rule: (has(self.operator) && self.operator == 'Exists') || has(self.key)
                            message: a toleration without a key needs operator Exists
                          - rule: "!has(self.operator) || self.operator != 'Exists' || !has(self.value) || self.value == ''"
                            message: a toleration with operator Exists takes no value
                          - rule: "!has(self.tolerationSeconds) || (has(self.effect) && self.effect == 'NoExecute')"
                            message: tolerationSeconds needs effect NoExecute
                        properties:
                          key:
                            type: string
                            description: Taint key to match. If unset, operator must be Exists, and all keys match.
                            minLength: 1
                            maxLength: 317
                          operator:
                            type: string
                            description: Relationship of the key to the value. Defaults to Equal.
                            enum: [Equal, Exists]
                          value:
                            type: string
                            description: Taint value to match.
                            maxLength: 63
                          effect:
                            type: string
                            description: Taint effect to match. If unset, all effects match.
                            enum: [NoSchedule, PreferNoSchedule, NoExecute]
                          tolerationSeconds:
                            type: integer
                            format: int64
                            description: Time for which a NoExecute taint is tolerated. If unset, there is no limit.
                    affinity:
                      type: object
                      description: Affinity of the pods to nodes and to other pods.
                      properties:
                        nodeAffinity:
                          type: object
                          description: Scheduling rules based on the labels and fields of nodes.
                          properties:
                            requiredDuringSchedulingIgnoredDuringExecution:
                              type: object
                              description: Requirements that a node must meet to run a replica.
                              required: [nodeSelectorTerms]
                              properties:
                                nodeSelectorTerms:
                                  type: array
                                  description: List of node selector terms. The terms are ORed.
                                  minItems: 1
                                  maxItems: 16
                                  items: &nodeSelectorTerm
                                    type: object
                                    description: A node selector term. Its requirements are ANDed.
                                    properties:
                                      matchExpressions: &nodeRequirements
                                        type: array
                                        description: List of node selector requirements.
                                        maxItems: 16
                                        items:
                                          type: object
                                          required: [key, operator]
                                          properties:
                                            key:
                                              type: string
                                              description: Label key or field that the requirement applies to.
                                              minLength: 1
                                              maxLength: 317
                                            operator:
                                              type: string
                                              description: Relationship of the key to the values.
                                              enum: [In, NotIn, Exists, DoesNotExist, Gt, Lt]
                                            values: &selectorValues
                                              type: array
                                              description: Values to compare. Must be empty for Exists and DoesNotExist.
                                              maxItems: 64
                                              items: {type: string, maxLength: 253}
                                      matchFields: *nodeRequirements
                            preferredDuringSchedulingIgnoredDuringExecution:
                              type: array
                              description: Nodes with the greatest sum of weights are preferred.
                              maxItems: 16
                              items:
                                type: object
                                required: [weight, preference]
                                properties:
                                  weight: &weight
                                    type: integer
                                    format: int32
                                    description: Weight of the term.
                                    minimum: 1
                                    maximum: 100
                                  preference: *nodeSelectorTerm
                        podAffinity: &podAffinity
                          type: object
                          description: Scheduling rules based on other pods in the same topology domain, such as a zone.
                          properties:
                            requiredDuringSchedulingIgnoredDuringExecution:
                              type: array
                              description: Terms that must all be satisfied to schedule a pod.
                              maxItems: 16
                              items: &podAffinityTerm
                                type: object
                                description: A set of pods, and the topology domain in which pods count as co-located.
                                required: [topologyKey]
                                properties:
                                  labelSelector: &labelSelector
                                    type: object
                                    description: A label query. matchLabels and matchExpressions are ANDed.
                                    properties:
                                      matchLabels:
                                        type: object
                                        description: Labels that a selected object must have.
                                        maxProperties: 16
                                        additionalProperties: *labelValue
                                      matchExpressions:
                                        type: array
                                        description: List of label selector requirements. They are ANDed.
                                        maxItems: 16
                                        items:
                                          type: object
                                          required: [key, operator]
                                          properties:
                                            key:
                                              type: string
                                              description: Label key that the requirement applies to.
                                              minLength: 1
                                              maxLength: 317
                                            operator:
                                              type: string
                                              description: Relationship of the key to the values.
                                              enum: [In, NotIn, Exists, DoesNotExist]
                                            values: *selectorValues
                                  namespaceSelector: *labelSelector
                                  namespaces:
                                    type: array
                                    description: >-
                                      Namespaces of the selected pods. If this field and namespaceSelector are unset,
                                      the store's namespace is used.
                                    maxItems: 64
                                    items: {type: string, maxLength: 63}
                                  topologyKey:
                                    type: string
                                    description: Key of the node label that defines the topology domain.
                                    minLength: 1
                                    maxLength: 317
                                  matchLabelKeys: &labelKeys
                                    type: array
                                    description: >-
                                      Label keys whose values on the incoming pod further restrict labelSelector.
                                    maxItems: 16
                                    items: {type: string, maxLength: 317}
                                  mismatchLabelKeys: *labelKeys
                            preferredDuringSchedulingIgnoredDuringExecution:
                              type: array
                              description: Domains with the greatest sum of weights are preferred.
                              maxItems: 16
                              items:
                                type: object
                                required: [weight, podAffinityTerm]
                                properties:
                                  weight: *weight
                                  podAffinityTerm: *podAffinityTerm
                        podAntiAffinity: *podAffinity
                    topologySpreadConstraints:
                      type: array
                      description: >-
                        Constraints that spread the replicas across topology domains. They replace the default, a
                        best-effort spread across zones and nodes. An empty list disables the default. A constraint
                        without a labelSelector selects the pods of this store.
                      maxItems: 16
                      items:
                        type: object
                        required: [maxSkew, topologyKey, whenUnsatisfiable]
                        properties:
                          maxSkew:
                            type: integer
                            format: int32
                            description: Maximum difference in the number of matching pods between two domains.
                            minimum: 1
                          minDomains:
                            type: integer
                            format: int32
                            description: >-
                              Minimum number of eligible domains. With fewer domains, the global minimum is 0.
                            minimum: 1
                          topologyKey:
                            type: string
                            description: Key of the node label that defines the topology domain.
                            minLength: 1
                            maxLength: 317
                          whenUnsatisfiable:
                            type: string
                            description: >-
                              Action for a pod that violates the constraint. DoNotSchedule leaves it pending.
                              ScheduleAnyway prefers nodes that reduce the skew.
                            enum: [DoNotSchedule, ScheduleAnyway]
                          labelSelector: *labelSelector
                          matchLabelKeys: *labelKeys
                          nodeAffinityPolicy: &nodeInclusion
                            type: string
                            description: >-
                              Treatment of ineligible nodes when the skew is calculated. Honor excludes them, and Ignore
                              includes them.
                            enum: [Honor, Ignore]
                          nodeTaintsPolicy: *nodeInclusion
                    priorityClassName:
                      type: string
                      description: The pods' PriorityClass.
                      maxLength: 253
                    imagePullSecrets:
                      type: array
                      description: Secrets in the same namespace for pulling the images.
                      maxItems: 16
                      items:
                        type: object
                        required: [name]
                        properties:
                          name:
                            type: string
                            description: The Secret's name.
                            minLength: 1
                            maxLength: 253
                    serviceAccountName:
                      type: string
                      description: >-
                        Service account of the pods. Defaults to "default". With a Kafka login without a password, it is
                        the store's identity, and must have the annotation sharedlog.dev/kafka-audiences.
                      maxLength: 253
                    automountServiceAccountToken:
                      type: boolean
                      description: Mount the service account's token. The default is false, because replicas need none.
                    runtimeClassName:
                      type: string
                      description: RuntimeClass of the pods.
                      maxLength: 253
                    schedulerName:
                      type: string
                      description: Scheduler of the pods.
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    hostUsers:
                      type: boolean
                      description: >-
                        With false, each pod has its own user namespace. The nodes must support this. Before Kubernetes
                        1.33, it needs the feature gate UserNamespacesSupport.
                    dnsPolicy:
                      type: string
                      description: DNS policy of the pods. Backups and restores must still resolve the name of the Service.
                      maxLength: 32
                      enum: [ClusterFirst, ClusterFirstWithHostNet, Default, None]
                    dnsConfig:
                      type: object
                      description: Additions to /etc/resolv.conf of the pods.
                      properties:
                        nameservers:
                          type: array
                          description: IP addresses of name servers.
                          maxItems: 3
                          x-kubernetes-list-type: atomic
                          items:
                            type: string
                            maxLength: 45
                            anyOf: &ipAddress [{format: ipv4}, {format: ipv6}]
                        searches:
                          type: array
                          description: Search domains.
                          maxItems: 32
                          x-kubernetes-list-type: atomic
                          items: {type: string, minLength: 1, maxLength: 254}
                        options:
                          type: array
                          description: Options of the resolver.
                          maxItems: 32
                          x-kubernetes-list-type: atomic
                          items:
                            type: object
                            required: [name]
                            properties:
                              name:
                                type: string
                                description: Name of the option, such as ndots.
                                minLength: 1
                                maxLength: 253
                              value:
                                type: string
                                description: Value of the option.
                                maxLength: 253
                    hostAliases:
                      type: array
                      description: Additions to /etc/hosts of the pods.
                      maxItems: 64
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [ip]
                      items:
                        type: object
                        required: [ip, hostnames]
                        properties:
                          ip:
                            type: string
                            description: IP address.
                            maxLength: 45
                            anyOf: *ipAddress
                          hostnames:
                            type: array
                            description: Names of this address.
                            maxItems: 64
                            x-kubernetes-list-type: atomic
                            items: {type: string, minLength: 1, maxLength: 253}
                    # The full schemas of the next fields would make the CRD too large for client-side `kubectl apply`.
                    securityContext:
                      type: object
                      description: >-
                        Security context of the pods. Each field replaces the operator's default for it. The defaults
                        are runAsNonRoot and the RuntimeDefault seccomp profile. No user id is set, so OpenShift can
                        assign one.
                      x-kubernetes-preserve-unknown-fields: true
                    containerSecurityContext:
                      type: object
                      description: >-
                        Security context of the replica's container. Each field replaces the operator's default for it.
                        The defaults are no capabilities, a read-only root file system and no privilege escalation.
                      x-kubernetes-preserve-unknown-fields: true
                    env:
                      type: array
                      description: >-
                        Additional environment variables of the replica's container. POD_IP and SLKV_REPLICA_* are
                        reserved, except for the settings ETCD_PROGRESS_SECONDS, HISTORY_BYTES, KAFKA_CLIENT_ID,
                        LOG_LEVEL, MAX_CONNECTIONS, READ_TIMEOUT_SECONDS, WRITE_TIMEOUT_SECONDS and ZONE.
                      maxItems: 64
                      items: &namedItem
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        required: [name]
                        properties:
                          name:
                            type: string
                            description: Name of the item. Its other fields are as in a pod.
                            maxLength: 253
                      x-kubernetes-validations:
                        - rule: >-
                            self.all(item, item.name != 'POD_IP' && (!item.name.startsWith('SLKV_REPLICA_') ||
                            item.name.matches('^SLKV_REPLICA_(ETCD_PROGRESS_SECONDS|HISTORY_BYTES|KAFKA_CLIENT_ID|LOG_LEVEL|MAX_CONNECTIONS|(READ|WRITE)_TIMEOUT_SECONDS|ZONE)$')))
                          message: >-
                            POD_IP and SLKV_REPLICA_* are reserved for the operator, except ETCD_PROGRESS_SECONDS,
                            HISTORY_BYTES, KAFKA_CLIENT_ID, LOG_LEVEL, MAX_CONNECTIONS, READ_TIMEOUT_SECONDS,
                            WRITE_TIMEOUT_SECONDS and ZONE
                    volumes:
                      type: array
                      description: >-
                        Additional volumes of the pods. The names replica, tls, client-ca and kafka are reserved.
                      maxItems: 64
                      items: *namedItem
                      x-kubernetes-validations:
                        - rule: self.all(item, !(item.name in ['replica', 'tls', 'client-ca', 'kafka']))
                          message: the volume names replica, tls, client-ca and kafka are reserved for the operator
                    volumeMounts:
                      type: array
                      description: >-
                        Additional mounts of the replica's container. The path /etc/sharedlogkv is reserved.
                      maxItems: 64
                      items:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        required: [mountPath]
                        properties:
                          mountPath:
                            type: string
                            description: Path in the container. The other fields are as in a pod.
                            maxLength: 1024
                      x-kubernetes-validations:
                        - rule: self.all(item, !(item.mountPath + '/').startsWith('/etc/sharedlogkv/'))
                          message: the path /etc/sharedlogkv is reserved for the operator
                    containers:
                      type: array
                      description: >-
                        Sidecars, which run next to the replica's container. The name replica is reserved.
                      maxItems: 16
                      items: *namedItem
                      x-kubernetes-validations: &notTheReplica
                        - rule: self.all(item, item.name != 'replica')
                          message: the container name replica is reserved for the operator
                    initContainers:
                      type: array
                      description: Init containers of the pods.
                      maxItems: 16
                      items: *namedItem
                      x-kubernetes-validations: *notTheReplica
                rollout:
                  type: object
                  description: Replacement of the replicas after a change of the spec or an upgrade.
                  x-kubernetes-validations:
                    - rule: "!(string(self.maxSurge) in ['0', '0%'] && string(self.maxUnavailable) in ['0', '0%'])"
                      message: rollout.maxSurge 0 needs a rollout.maxUnavailable above 0, or no pod could be replaced
                  properties:
                    maxSurge:
                      x-kubernetes-int-or-string: true
                      minimum: 0
                      maximum: 100
                      maxLength: 4
                      pattern: &percent ^(100|[1-9]?[0-9])%$
                      description: >-
                        Number or percentage of additional pods during a rollout. Use 0 if no node or no quota has room
                        for another pod.
                      default: 1
                    maxUnavailable:
                      x-kubernetes-int-or-string: true
                      minimum: 0
                      maximum: 100
                      maxLength: 4
                      pattern: *percent
                      description: >-
                        Number or percentage of replicas that may stop before their successors are ready. If it covers
                        all replicas, each rollout is an outage. Above 0, a rollout starts only while the topic is usable.
                      default: 0
                    progressDeadlineSeconds:
                      x-kubernetes-int-or-string: true
                      description: >-
                        Time without progress after which the store is Stalled. The default is 600. A replica that loads
                        its data makes progress.
                      minimum: 10
                      maximum: 86400
                      maxLength: 32
                      pattern: *duration
                      x-kubernetes-validations:
                        - rule: >-
                            type(self) == int || duration(self.lowerAscii() + '.0s') >= duration('10s') &&
                            duration(self.lowerAscii() + '.0s') <= duration('86400s')
                          message: progressDeadlineSeconds must be from 10s to 86400s
                disruptionBudget:
                  type: object
                  description: The PodDisruptionBudget, which limits evictions of replicas, as in the drain of a node.
                  properties:
                    enabled:
                      type: boolean
                      description: Create the budget. A single replica gets one only with maxUnavailable 0.
                      default: true
                    maxUnavailable:
                      x-kubernetes-int-or-string: true
                      minimum: 0
                      maximum: 100
                      maxLength: 4
                      pattern: *percent
                      description: Number or percentage of replicas that may be unavailable. 0 blocks all drains.
                      default: 1
                inheritedMetadata:
                  type: object
                  description: >-
                    Labels and annotations of all children, including the Secrets. A change restarts no replica. For the
                    pods, use podTemplate.
                  properties:
                    labels:
                      type: object
                      description: Additional labels. The labels that the operator sets are not allowed.
                      maxProperties: 64
                      additionalProperties: *labelValue
                      x-kubernetes-validations:
                        - rule: *notTheOperatorsLabels
                          message: >-
                            inheritedMetadata.labels may not set app.kubernetes.io/name, instance, component, managed-by
                            or sharedlog.dev/*, because the operator finds its children by these labels
                        - *keysAreQualifiedNames
                    annotations:
                      type: object
                      description: Additional annotations. On the Service, service.annotations override them.
                      maxProperties: 64
                      additionalProperties:
                        type: string
                        maxLength: 16384
                      x-kubernetes-validations:
                        - rule: self.all(key, !key.startsWith('sharedlog.dev/') && !key.startsWith('deployment.kubernetes.io/'))
                          message: >-
                            inheritedMetadata.annotations may not set sharedlog.dev/* or deployment.kubernetes.io/*,
                            because the operator and Kubernetes set them
                        - *keysAreQualifiedNames
                service:
                  type: object
                  description: The Service through which clients reach the store.
                  default: {type: ClusterIP}
                  x-kubernetes-validations:
                    - rule: "!has(self.loadBalancerClass) || self.type.lowerAscii() == 'loadbalancer'"
                      message: service.loadBalancerClass needs the type LoadBalancer
                    - rule: >-
                        !has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0 ||
                        self.type.lowerAscii() == 'loadbalancer'
                      message: service.loadBalancerSourceRanges needs the type LoadBalancer
                    - rule: "!has(self.externalTrafficPolicy) || self.type.lowerAscii() != 'clusterip'"
                      message: service.externalTrafficPolicy needs the type NodePort or LoadBalancer
                    - rule: >-
                        !has(self.ipFamilies) || size(self.ipFamilies) < 2 ||
                        has(self.ipFamilyPolicy) && self.ipFamilyPolicy.lowerAscii() != 'singlestack'
                      message: two service.ipFamilies need the ipFamilyPolicy PreferDualStack or RequireDualStack
                  properties:
                    type:
                      type: string
                      description: >-
                        Type of the Service.
                      maxLength: 16
                      enum: [ClusterIP, NodePort, LoadBalancer, clusterIP, nodePort, loadBalancer, clusterip, nodeport,
                        loadbalancer, CLUSTERIP, NODEPORT, LOADBALANCER]
                      default: ClusterIP
                    annotations:
                      type: object
                      description: Annotations of the Service.
                      maxProperties: 64
                      additionalProperties:
                        type: string
                    loadBalancerClass:
                      type: string
                      description: >-
                        Class of the load balancer implementation. To change it, also delete the Service; the operator
                        creates it again.
                      minLength: 1
                      maxLength: 317
                    loadBalancerSourceRanges:
                      type: array
                      description: Networks that may reach the load balancer, such as 10.0.0.0/8. By default, all may.
                      maxItems: 256
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        format: cidr
                        maxLength: 49
                    externalTrafficPolicy:
                      type: string
                      description: >-
                        Local keeps the addresses of external clients, and uses only nodes with a replica. If unset, it
                        is Cluster.
                      maxLength: 16
                      enum: [Cluster, Local, cluster, local, CLUSTER, LOCAL]
                    ipFamilyPolicy:
                      type: string
                      description: Gives the Service addresses of one IP family or of both. If unset, it is SingleStack.
                      maxLength: 16
                      enum: [SingleStack, PreferDualStack, RequireDualStack, singleStack, preferDualStack, requireDualStack,
                        singlestack, preferdualstack, requiredualstack, SINGLESTACK, PREFERDUALSTACK, REQUIREDUALSTACK]
                    ipFamilies:
                      type: array
                      description: >-
                        IP families of the Service. To change the first family, also delete the Service; the operator
                        creates it again.
                      maxItems: 2
                      x-kubernetes-list-type: atomic
                      x-kubernetes-validations:
                        - rule: size(self) < 2 || self[0].lowerAscii() != self[1].lowerAscii()
                          message: service.ipFamilies may not repeat a family
                      items:
                        type: string
                        maxLength: 4
                        enum: [IPv4, IPv6, ipv4, ipv6, IPV4, IPV6]
                    trafficDistribution:
                      type: string
                      description: >-
                        PreferSameZone and its older name PreferClose send clients to replicas in their own zone, if
                        there are any. None uses all replicas. If unset, it is PreferClose, but the built-in autoscaler
                        switches to None while the clients of one zone need help. Before Kubernetes 1.31, PreferClose is
                        ignored, and PreferSameZone is refused.
                      maxLength: 16
                      enum: [PreferSameZone, PreferClose, None, preferClose, none, preferclose, PREFERCLOSE, NONE]
                    moveClients:
                      type: boolean
                      description: >-
                        Unless this is false, a replica that is much busier than others ends some connections
                        gracefully, so that their clients move. This does not depend on autoscaling.mode.
                etcd:
                  type: object
                  description: etcd's v3 API, for etcdctl and all other clients of etcd.
                  x-kubernetes-validations:
                    - rule: self.enabled || !has(self.userManagement) || !self.userManagement
                      message: etcd.userManagement needs etcd.enabled, because users are managed through etcd's API
                    - rule: self.enabled || !has(self.maxTxnOps)
                      message: etcd.maxTxnOps needs etcd.enabled, because it applies only to etcd's API
                  properties:
                    enabled:
                      type: boolean
                      description: >-
                        Serve gRPC and the JSON gateway on port 2379 of the pods and the Service. tls, access and
                        networkPolicy apply as on the data port. Needs writeMode Leader. A change replaces the pods.
                      default: false
                    userManagement:
                      type: boolean
                      description: >-
                        Let admins manage further users and roles through etcd's API. Needs access.mode Authenticated.
                        A change replaces the pods.
                    maxTxnOps:
                      type: integer
                      description: >-
                        Maximum comparisons of a transaction, and operations in each branch; 128 if unset. Vitastor
                        needs 100000. A change replaces the pods.
                      minimum: 1
                      maximum: 1000000000
                networkPolicy:
                  type: object
                  description: The NetworkPolicy that limits connections to the replicas.
                  default: {enabled: true}
                  properties:
                    enabled:
                      type: boolean
                      description: Create the NetworkPolicy.
                      default: true
                    clients:
                      type: array
                      description: >-
                        Sources that may reach the data port, the etcd port and the ports of sidecars, as in `from` of a
                        NetworkPolicy. By default, all sources may. An empty list admits none.
                      maxItems: 64
                      items:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                access:
                  type: object
                  description: >-
                    Users and their rights. A change restarts no replica. The user admin always exists; its token is in
                    the Secret <name>-admin.
                  default: {mode: Authenticated}
                  properties:
                    mode:
                      type: string
                      description: >-
                        "Authenticated" refuses requests without credentials. "Open" lets every client read and write
                        all keys. The admin port needs credentials in both modes.
                      maxLength: 16
                      enum: [Authenticated, Open, authenticated, open, AUTHENTICATED, OPEN]
                      default: Authenticated
                    limits: &limits
                      type: object
                      description: Limits for each user at each replica. Above them, requests wait or get status 429.
                      properties:
                        requestsPerSecond:
                          type: integer
                          description: Maximum rate of requests. 0 means no limit.
                          minimum: 0
                          maximum: 1000000000
                        connections:
                          type: integer
                          description: Maximum number of open connections. 0 means no limit.
                          minimum: 0
                          maximum: 1000000000
                        writeBytesPerSecond:
                          x-kubernetes-int-or-string: true
                          description: Maximum rate of written bytes, such as 1Mi. 0 means no limit.
                          minimum: 0
                          maxLength: 32
                          pattern: *size
                        readBytesPerSecond:
                          x-kubernetes-int-or-string: true
                          description: >-
                            Rate of sent bytes above which a replica delays a user's lists, large values and events.
                            Admins have no limit. 0 means no limit.
                          minimum: 0
                          maxLength: 32
                          pattern: *size
                    quotas:
                      type: array
                      description: >-
                        Size limits of up to 1,000 prefixes, counted like maxBytes. Deletions always succeed.
                      maxItems: 1000
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [prefix]
                      items:
                        type: object
                        required: [prefix, maxBytes]
                        properties:
                          prefix:
                            type: string
                            description: The quota counts the keys that begin with this text.
                            maxLength: 256
                          maxBytes:
                            x-kubernetes-int-or-string: true
                            description: Size above 0, such as 100Mi. A write that would exceed it is refused (507).
                            minimum: 1
                            maxLength: 32
                            pattern: *size
                            # A rule for so many items would exceed the API server's budget for CEL.
                            allOf:
                              - pattern: "[1-9]"
                    defaultQuotaBytes:
                      x-kubernetes-int-or-string: true
                      description: >-
                        Quota of each prefix that a role from etcd's API may write and that quotas does not list, such
                        as 100Mi.
                      minimum: 1
                      maxLength: 32
                      pattern: *size
                      x-kubernetes-validations:
                        - rule: type(self) == int || self.matches('[1-9]')
                          message: defaultQuotaBytes must be above 0; remove the field for no quota
                    historyStarts:
                      type: array
                      description: >-
                        Hides the past of up to 1,000 prefixes from their next tenants. Users who may read all keys
                        still see it.
                      maxItems: 1000
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [prefix]
                      items:
                        type: object
                        required: [prefix, revision]
                        properties:
                          prefix:
                            type: string
                            description: The entry covers the keys that begin with this text.
                            maxLength: 256
                          revision:
                            type: integer
                            format: int64
                            description: >-
                              Revision at which the former tenant's keys were gone. A replica below it refuses reads of
                              the prefix (503).
                            minimum: 0
                    corsOrigins:
                      type: array
                      description: >-
                        Origins of the pages that may send requests from a browser, such as https://app.example.
                      maxItems: 64
                      items:
                        type: string
                        maxLength: 270
                        x-kubernetes-validations:
                          - rule: self.matches('(?i)^https?://[a-z0-9]([-a-z0-9.]*[a-z0-9])?(:[0-9]{1,5})?/?$')
                            message: an origin has a scheme, and no path or wildcard, like https://app.example
                    users:
                      type: array
                      description: >-
                        Up to 64 users in addition to admin. Two users must not share a credential.
                      maxItems: 64
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [name]
                      items:
                        type: object
                        required: [name, rules]
                        x-kubernetes-validations:
                          - rule: >-
                              has(self.secretName) || has(self.tokenSecretRefs) || has(self.tokenHashes) ||
                              has(self.commonNames) || has(self.serviceAccounts)
                            message: a user needs secretName, tokenSecretRefs, tokenHashes, commonNames or serviceAccounts
                          - rule: "!(self.name in ['admin', 'operator', 'monitor'])"
                            message: the user names admin, operator and monitor are reserved
                        properties:
                          name:
                            type: string
                            description: >-
                              Name of the user in the audit log and in the history. The names admin, operator and
                              monitor are reserved.
                            maxLength: 63
                            pattern: ^[a-z0-9]([-a-z0-9._]*[a-z0-9])?$
                          secretName:
                            type: string
                            description: >-
                              Name of a Secret that the operator creates for this user, with SLKV_URL, SLKV_TOKEN,
                              SLKV_CA and ca.crt. Delete the Secret to get a new token.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          tokenSecretRefs:
                            type: array
                            description: Secrets with the user's tokens. A token has at least 32 characters.
                            maxItems: 8
                            items:
                              type: object
                              required: [name]
                              properties:
                                name: *secretName
                                key:
                                  type: string
                                  description: Key in the Secret that contains the token.
                                  default: token
                                  maxLength: 253
                                  pattern: *secretEntry
                          tokenHashes:
                            type: array
                            description: >-
                              SHA-256 hashes of the user's tokens, as lower-case hexadecimal digits. Use long random
                              tokens, because every reader of this resource can test guesses against a hash.
                            maxItems: 8
                            items:
                              type: string
                              pattern: ^[0-9a-f]{64}$
                          commonNames:
                            type: array
                            description: Common names of the user's client certificates.
                            maxItems: 8
                            items:
                              type: string
                              minLength: 1
                              maxLength: 64
                          serviceAccounts:
                            type: array
                            description: Service accounts of the user. Their tokens need the audience sharedlogkv.
                            maxItems: 8
                            items:
                              type: object
                              required: [name]
                              properties:
                                namespace:
                                  type: string
                                  description: Namespace of the service account. Defaults to this resource's namespace.
                                  maxLength: 63
                                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                                name:
                                  type: string
                                  description: Name of the service account.
                                  maxLength: 253
                                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          rules:
                            type: array
                            description: Rights of the user. Rules add up, and everything else is refused.
                            maxItems: 32
                            items:
                              type: object
                              required: [prefix, actions]
                              x-kubernetes-validations:
                                - rule: >-
                                    self.prefix == '' ||
                                    !self.actions.exists(action, action in ['monitor', 'Monitor', 'MONITOR'])
                                  message: the action monitor needs the empty prefix, because metrics cover all keys
                              properties:
                                prefix:
                                  type: string
                                  description: The rule applies to keys that begin with this text; "" for all keys.
                                  maxLength: 256
                                actions:
                                  type: array
                                  description: >-
                                    "monitor" reads metrics and status. "admin" includes all other actions. With the
                                    empty prefix, it also allows the commands of the admin port.
                                  minItems: 1
                                  maxItems: 4
                                  items:
                                    type: string
                                    maxLength: 16
                                    enum: [read, write, admin, monitor, Read, Write, Admin, Monitor, READ, WRITE, ADMIN,
                                      MONITOR]
                          limits: *limits
                tls:
                  type: object
                  description: >-
                    TLS on the data port and the etcd port. The other ports always have TLS, with the operator's certificate.
                  default: {mode: Enabled, caOverlapSeconds: 86400}
                  x-kubernetes-validations:
                    - rule: >-
                        self.mode.lowerAscii() == 'enabled' ||
                        !(has(self.secretRef) || has(self.dnsNames) || has(self.clientCASecretRef))
                      message: secretRef, dnsNames and clientCASecretRef need the mode Enabled
                    - rule: "!has(self.secretRef) || !has(self.dnsNames)"
                      message: dnsNames has no effect with secretRef; put the names into that certificate
                  properties:
                    mode:
                      type: string
                      description: >-
                        "Enabled" serves HTTPS on port 443 of the Service. "Disabled" serves HTTP on port 80, and does
                        not protect tokens.
                      maxLength: 16
                      enum: [Enabled, Disabled, enabled, disabled, ENABLED, DISABLED]
                      default: Enabled
                    secretRef:
                      type: object
                      description: >-
                        Secret of the type kubernetes.io/tls with the data port's certificate. If unset, the operator
                        issues and renews a certificate. If the certificate has the name NAME.NAMESPACE.svc, ca.crt must
                        have its root CA. Otherwise the operator's certificate serves this name.
                      required: [name]
                      properties:
                        name: *secretName
                    dnsNames:
                      type: array
                      description: >-
                        Names for the operator's certificate, in addition to the Service's, localhost and 127.0.0.1.
                        After the event CAAdded, a change of these names waits until the replicas use the new CA.
                      maxItems: 32
                      items:
                        type: string
                        maxLength: 253
                        pattern: ^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    clientCASecretRef:
                      type: object
                      description: Secret with the CAs that sign client certificates. If unset, none is accepted.
                      required: [name]
                      properties:
                        name: *secretName
                        key:
                          type: string
                          description: Key in the Secret that contains the PEM-encoded CA certificates.
                          default: ca.crt
                          maxLength: 253
                          pattern: *secretEntry
                    caOverlapSeconds:
                      x-kubernetes-int-or-string: true
                      description: >-
                        Time for clients to load a new CA of the store, before the replicas use it. The old CA then
                        stays in ca.crt for the same time.
                      default: 86400
                      minimum: 10
                      maximum: 2419200
                      maxLength: 32
                      pattern: *duration
                      x-kubernetes-validations:
                        - rule: >-
                            type(self) == int || duration(self.lowerAscii() + '.0s') >= duration('10s') &&
                            duration(self.lowerAscii() + '.0s') <= duration('2419200s')
                          message: caOverlapSeconds must be from 10s to 2419200s
                console:
                  type: object
                  description: The web console at /ui/ of the data port.
                  properties:
                    enabled:
                      type: boolean
                      description: Serve the console. It has only the rights of the user's token. A change replaces the pods.
                      default: true
                history:
                  type: object
                  description: The past states of the store, for undo, for clones, and for backups of an earlier moment.
                  properties:
                    retentionSeconds:
                      x-kubernetes-int-or-string: true
                      description: >-
                        Time for which every moment stays reachable, such as 24h or 7d. It sets min.compaction.lag.ms of the
                        topic. A longer time needs more storage, and a start from the log takes longer. The minimum is 10
                        minutes. If unset, a new topic gets the minimum, and an existing topic keeps a longer time, so lower the
                        field before you remove it. Adding or removing it restarts the replicas one by one.
                      minimum: 600
                      maximum: 999999999
                      maxLength: 32
                      pattern: &durationOrDays "(?i)^([0-9]{1,9}|[1-9][0-9]{0,3}d|([0-9]{1,6}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$"
                      x-kubernetes-validations:
                        - rule: >-
                            type(self) == int || self.lowerAscii().endsWith('d') ||
                            duration(self.lowerAscii() + '.0s') >= duration('600s')
                          message: history.retentionSeconds must be at least 10m
                    recordUsers:
                      type: boolean
                      description: >-
                        Name the user of each change in the topic, and so in the history and in backups; true if unset.
                        Names that are already recorded stay. A change replaces the pods.
                encryption:
                  type: object
                  description: >-
                    Encrypts the topic. A topic is encrypted from its first record or never, so adding or removing the
                    field takes effect when topic.moveFrom moves the store to a new topic.
                  required: [secretName, key]
                  properties:
                    secretName:
                      type: string
                      description: >-
                        Secret with the keys. Each entry is 32 random bytes in base64 or hex. It must keep all of
                        status.encryption.neededKeys. The operator never creates, owns or deletes it.
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    key:
                      type: string
                      description: >-
                        Entry of the Secret that encrypts new records. A change replaces the pods, once all of them
                        have loaded the key.
                      maxLength: 253
                      pattern: *secretEntry
                backup:
                  type: object
                  description: Scheduled backups to S3 or a compatible object storage. Removing the field deletes no backup.
                  required: [schedule, destination]
                  properties:
                    schedule:
                      type: string
                      description: Times of the backups in cron format, such as "0 3 * * *", or a macro such as "@hourly".
                      maxLength: 256
                      x-kubernetes-validations:
                        - rule: >-
                            self.matches('^(@(yearly|annually|monthly|weekly|daily|midnight|hourly)| *[-0-9*,/]+ +[-0-9*,/]+( +[-0-9A-Za-z*?,/]+){3} *)$')
                          message: >-
                            backup.schedule must have five fields (minute, hour, day, month, weekday), as in "0 3 * * *",
                            or be a macro such as @hourly or @daily
                        - rule: >-
                            self.matches('(?i)^(@[a-z]+|([^a-z]|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec|sun|mon|tue|wed|thu|fri|sat)*)$')
                          message: backup.schedule may have names such as JAN and MON, but Kubernetes knows no L or W
                        - rule: "!self.matches(' ([^ ]*[-,])?7([-,/][^ ]*)? *$')"
                          message: backup.schedule must name Sunday as 0 or SUN, because Kubernetes knows no weekday 7
                    timeZone:
                      type: string
                      description: Time zone of the schedule, such as Europe/Berlin.
                      default: Etc/UTC
                      maxLength: 64
                      pattern: ^[A-Za-z][-+_A-Za-z0-9/]*$
                    timeoutSeconds:
                      x-kubernetes-int-or-string: true
                      description: >-
                        Time for one backup with its retries. A backup is overdue this long after its scheduled time.
                      default: 3600
                      minimum: 10
                      maximum: 86400
                      maxLength: 32
                      pattern: *duration
                      x-kubernetes-validations:
                        - rule: >-
                            type(self) == int || duration(self.lowerAscii() + '.0s') >= duration('10s') &&
                            duration(self.lowerAscii() + '.0s') <= duration('86400s')
                          message: backup.timeoutSeconds must be from 10s to 24h
                    recipients:
                      type: array
                      description: >-
                        Public keys of age, as age-keygen prints them. The private key of each can decrypt the backups.
                        An encrypted store needs at least one.
                      maxItems: 32
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 62
                        pattern: ^age1[02-9ac-hj-np-z]{58}$
                    destination:
                      type: object
                      description: The folder that receives the backups.
                      required: [url]
                      x-kubernetes-validations: &oneStorageLogin
                        - rule: has(self.secretRef) != has(self.serviceAccountName)
                          message: set either secretRef, for an access key, or serviceAccountName, for workload identity
                      properties:
                        url:
                          type: string
                          description: URL of the folder, as s3://bucket/folder/.
                          maxLength: 900
                          x-kubernetes-validations:
                            # Kubernetes would expand $(NAME) in the command.
                            - rule: self.matches('^s3://[-A-Za-z0-9._]+(/[^$[:cntrl:]]*)?$')
                              message: url must have the form s3://bucket/folder/, without the character $
                        endpoint: &storageEndpoint
                          type: string
                          description: URL of the object storage. The default scheme is https. Defaults to Amazon S3.
                          maxLength: 1024
                          pattern: ^(https?://)?[][A-Za-z0-9.:-]+(/[-A-Za-z0-9._~/]*)?$
                        region: &storageRegion
                          type: string
                          description: Region of the bucket.
                          maxLength: 63
                          pattern: ^[A-Za-z0-9][-A-Za-z0-9]*$
                        caSecretRef: &storageCA
                          type: object
                          description: Secret with the CA certificates that verify the endpoint. Defaults to the public CAs.
                          required: [name]
                          properties:
                            name: *secretName
                            key:
                              type: string
                              description: Key in the Secret that contains the PEM-encoded CA certificates.
                              default: ca.crt
                              maxLength: 253
                              pattern: *secretEntry
                        secretRef: &storageSecret
                          type: object
                          description: >-
                            Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN.
                          required: [name]
                          properties:
                            name: *secretName
                        serviceAccountName: &storageAccount
                          type: string
                          description: Service account whose workload identity may use the bucket, instead of secretRef.
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        addressingStyle: &storageAddressing
                          type: string
                          description: Puts the bucket's name into the path or the host name. Defaults to Auto.
                          maxLength: 16
                          enum: [Auto, Path, VirtualHosted, auto, path, virtualHosted, virtualhosted, AUTO, PATH,
                            VIRTUALHOSTED]
                        serverSideEncryption: &storageEncryption
                          type: object
                          description: Encryption of uploads. Defaults to the bucket's setting.
                          required: [algorithm]
                          x-kubernetes-validations:
                            - rule: "!has(self.kmsKeyId) || self.algorithm.lowerAscii() != 'aes256'"
                              message: kmsKeyId needs the algorithm aws:kms or aws:kms:dsse
                          properties:
                            algorithm:
                              type: string
                              description: S3's name of the encryption.
                              maxLength: 16
                              enum: [AES256, "aws:kms", "aws:kms:dsse", aes256, "AWS:KMS", "AWS:KMS:DSSE"]
                            kmsKeyId:
                              type: string
                              description: Id, alias or ARN of the KMS key.
                              maxLength: 2048
                              pattern: ^[-A-Za-z0-9_:/.]+$
                    retention:
                      type: object
                      description: >-
                        Selects the backups that stay after a good backup. A backup stays if either field keeps it. The
                        newest backup always stays. If unset, no backup is deleted.
                      properties:
                        count:
                          type: integer
                          format: int32
                          description: Number of newest backups that stay.
                          minimum: 1
                        maxAgeSeconds:
                          x-kubernetes-int-or-string: true
                          description: Age up to which backups stay, such as 48h or 30d. An ambiguous 7m keeps all backups.
                          minimum: 60
                          maximum: 999999999
                          maxLength: 32
                          pattern: *durationOrDays
                          x-kubernetes-validations:
                            - rule: >-
                                type(self) == int || self.lowerAscii().endsWith('d') ||
                                duration(self.lowerAscii() + '.0s') >= duration('60s')
                              message: backup.retention.maxAgeSeconds must be at least 1m
                bootstrap:
                  type: object
                  description: >-
                    The first data of a new store. The store refuses clients until it has all of it. The field has no effect
                    on a topic that a store has already used. Needs writeMode Leader. Adding or removing it replaces the pods.
                  x-kubernetes-validations:
                    - rule: has(self.backup) != has(self.store)
                      message: bootstrap needs either backup or store
                  properties:
                    backup:
                      type: object
                      description: A backup in object storage.
                      required: [url]
                      x-kubernetes-validations: *oneStorageLogin
                      properties:
                        url:
                          type: string
                          description: URL of a backup, or of a folder for its newest backup.
                          maxLength: 1024
                          x-kubernetes-validations:
                            - rule: self.matches('^s3://[-A-Za-z0-9._]+(/[^$[:cntrl:]]*)?$')
                              message: url must have the form s3://bucket/folder/ or s3://bucket/folder/file, without the character $
                        endpoint: *storageEndpoint
                        region: *storageRegion
                        caSecretRef: *storageCA
                        secretRef: *storageSecret
                        serviceAccountName: *storageAccount
                        addressingStyle: *storageAddressing
                        serverSideEncryption:
                          <<: *storageEncryption
                          description: Deprecated. It has no effect, because a restore uploads nothing.
                        identitySecretRef:
                          type: object
                          description: Secret with a private key of age, for an encrypted backup.
                          required: [name]
                          properties:
                            name: *secretName
                        allowEmpty:
                          type: boolean
                          description: Start empty if the folder has no backup. A folder that can't be read is still an error.
                        store:
                          type: string
                          description: Id or name of the store to restore, if the folder has backups of several.
                          maxLength: 512
                          pattern: ^[^$[:cntrl:]]+$
                        time:
                          type: string
                          format: date-time
                          description: Restore the last backup before this moment, such as 2026-03-01T14:05:00Z.
                    store:
                      type: object
                      description: Another store, at a time, at a revision, or by default at present. It is only read.
                      x-kubernetes-validations:
                        - rule: has(self.name) != has(self.secretRef)
                          message: set either name, for a store of this namespace, or secretRef, for any other store
                        - rule: "!has(self.time) || !has(self.revision)"
                          message: set either time or revision, not both
                      properties:
                        name:
                          type: string
                          description: Name of a SharedLogKV in the namespace of this resource.
                          maxLength: 52
                          pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                        secretRef:
                          type: object
                          description: >-
                            Secret with SLKV_URL, SLKV_TOKEN and optionally SLKV_CA, for a user who may read all keys.
                          required: [name]
                          properties:
                            name: *secretName
                        time:
                          type: string
                          format: date-time
                          description: The moment to copy, such as 2026-03-01T14:05:00Z. It must be within the source's history.
                        revision:
                          type: integer
                          format: int64
                          description: The revision to copy. It must be within the source's history.
                          minimum: 1
                jobTemplate:
                  type: object
                  description: >-
                    Additions to the pods that take and restore backups. They also get the image of the replicas, and from
                    podTemplate the pull secrets, the service account, the security contexts, the DNS settings, the host
                    aliases, hostUsers, the scheduler and the choice of nodes.
                  properties:
                    labels:
                      type: object
                      description: Additional labels of the pods. The labels that the operator sets are not allowed.
                      maxProperties: 64
                      additionalProperties: *labelValue
                      x-kubernetes-validations:
                        - rule: *notTheOperatorsLabels
                          message: >-
                            jobTemplate.labels may not set app.kubernetes.io/name, instance, component, managed-by or
                            sharedlog.dev/*, because the operator selects pods by these labels
                        - *keysAreQualifiedNames
                    annotations:
                      type: object
                      description: Annotations of the pods.
                      maxProperties: 64
                      additionalProperties:
                        type: string
                        maxLength: 16384
                      x-kubernetes-validations:
                        - *keysAreQualifiedNames
                    env:
                      type: array
                      description: Additional environment variables. They replace the operator's variables of the same name.
                      maxItems: 64
                      items: *namedItem
                    resources:
                      type: object
                      description: Compute resources of each container. Defaults to requests of 100m CPU and 128Mi of memory.
                      properties:
                        requests: *quantities
                        limits: *quantities
            status:
              type: object
              # kstatus treats an object without a status as ready. With this default, it waits for the operator.
              default: {observedGeneration: -1}
              description: Most recently observed state of the store. Populated by the operator. Read-only.
              properties:
                observedGeneration:
                  type: integer
                  format: int64
                  description: Most recent generation observed by the operator, or -1 before the first reconciliation.
                replicas:
                  type: integer
                  format: int32
                  description: Total number of pods of the Deployment, including pods with an old template.
                readyReplicas:
                  type: integer
                  format: int32
                  description: Number of ready replicas.
                replicaSummary:
                  type: string
                  description: Ready replicas and desired replicas, such as 2/3, for kubectl get.
                endpoint:
                  type: string
                  description: URL of the store inside the cluster.
                etcdEndpoint:
                  type: string
                  description: URL of etcd's API inside the cluster. Unset without etcd.enabled.
                selector:
                  type: string
                  description: Label selector of the replicas' pods, for the scale subresource.
                topic:
                  type: object
                  description: The topic that this resource is bound to. Replicas refuse a topic with another id.
                  required: [name, id]
                  properties:
                    name:
                      type: string
                      description: Name of the topic.
                    id:
                      type: string
                      description: Id that Kafka assigned to the topic. A recreated topic has a new id.
                    origin:
                      type: string
                      enum: [Created, Adopted]
                      description: >-
                        Origin of the topic. "Created" means that the operator created it for this resource. Otherwise
                        it is "Adopted", and the operator never deletes it.
                    exemptFromPrefixes:
                      type: boolean
                      description: True if the store had this topic before namespaces had topic prefixes, and keeps it.
                    storeId:
                      type: string
                      description: Id of the store in the topic's log. It changes with each take-over.
                    firstOffset:
                      type: integer
                      format: int64
                      description: Offset at which the topic began at the binding, or after the last accepted loss.
                    beginningLost:
                      type: boolean
                      description: True if Kafka has deleted the oldest records, until a person accepts the loss.
                    skipsAfterRollout:
                      type: boolean
                      description: True after an accepted loss of the oldest records, until no replica has the old keys.
                    pendingSkip:
                      type: integer
                      format: int64
                      description: A lost revision that the replicas have not skipped yet.
                    lostRevision:
                      type: integer
                      format: int64
                      description: A lost revision that replicas know from their start. It stays after the skip.
                    rescued:
                      type: boolean
                      description: True if a move or a rescue fills or has filled the topic. spec.bootstrap then does not.
                    clusterId:
                      type: string
                      description: Id of the Kafka cluster that has the topic.
                    formerServers:
                      type: string
                      description: The Kafka that the store has left last. A spec that names it again moves nothing.
                    lastCopy:
                      type: object
                      description: Set while pods may have data that the topic lacks. The operator ends no pod meanwhile.
                      required: [reason]
                      properties:
                        reason:
                          type: string
                          description: The reason of the condition LastCopy.
                        since:
                          type: string
                          format: date-time
                          description: Time at which the operator noticed the loss.
                        pods:
                          type: array
                          description: Names of these pods.
                          x-kubernetes-list-type: atomic
                          items:
                            type: string
                        backupJob:
                          type: string
                          description: Name of the backup Job for this loss, which may be gone.
                decrypted:
                  type: boolean
                  description: True if a move or a restore has put encrypted data into the plain topic.
                encryption:
                  type: object
                  description: The encryption that is in force. Unset for a plain topic.
                  required: [secretName, key]
                  properties:
                    secretName:
                      type: string
                      description: Secret that new pods mount.
                    key:
                      type: string
                      description: Entry with which new pods encrypt.
                    neededKeys:
                      type: array
                      description: The keys without which the topic can't be read. Unset until a replica has read them.
                      x-kubernetes-list-type: atomic
                      items:
                        type: object
                        required: [name, id]
                        properties:
                          name:
                            type: string
                            description: Name that the key had at its first use.
                          id:
                            type: string
                            description: Id that follows from the key's bytes. It is no secret.
                move:
                  type: object
                  description: The latest move to another topic.
                  required: [step, fromTopicId, topic, bootstrapServers]
                  properties:
                    step:
                      type: string
                      enum: [Preparing, Copying, Switching, Switched, Replacing, Done, Cancelled]
                      description: >-
                        The writes are stopped from "Copying" until "Replacing". From "Switched" on, nothing cancels
                        the move.
                    fromTopicId:
                      type: string
                      description: Id of the old topic.
                    topic:
                      type: string
                      description: Name of the new topic.
                    bootstrapServers:
                      type: string
                      description: Kafka of the new topic.
                    topicId:
                      type: string
                      description: Id of the new topic, once it exists.
                    topicCreated:
                      type: boolean
                      description: True if the operator has created it.
                    encryptionKey:
                      type: string
                      description: Name of the key with which it was begun.
                    keys:
                      type: integer
                      format: int64
                      description: Number of keys to copy.
                    copiedKeys:
                      type: integer
                      format: int64
                      description: Number of copied keys.
                    contentHash:
                      type: string
                      description: Hash of the verified copy.
                    problem:
                      type: string
                      description: The reason why the move does not go on.
                    failures:
                      type: integer
                      format: int32
                      description: Number of failed copies. Each lengthens the pause before the next one.
                    stopTime:
                      type: string
                      format: date-time
                      description: Time of the last stop of the writes, or of the failure that has ended it.
                    failedGeneration:
                      type: integer
                      format: int64
                      description: Generation of the spec at the last failure. A new one is tried at once.
                    automaticRescueTimes:
                      type: array
                      description: The times of the automatic rescues within the last day.
                      items:
                        type: string
                        format: date-time
                rescue:
                  type: object
                  description: State of a rescue in place. Unset if none runs.
                  required: [topicId, state]
                  properties:
                    topicId:
                      type: string
                      description: Id of the topic that the store leaves.
                    state:
                      type: string
                      enum: [Holding, Restoring]
                      description: >-
                        With "Holding", the pods stay while their data is saved. With "Restoring", the store has its new
                        topic, and waits for the data.
                    problem:
                      type: string
                      description: The reason why the store can't move to the new topic.
                progress:
                  type: object
                  description: A point that the topic has reached. If the topic lacks it later, it has lost writes.
                  required: [topicId]
                  properties:
                    topicId:
                      type: string
                      description: Id of the topic.
                    position:
                      type: integer
                      format: int64
                      description: The next offset.
                    revision:
                      type: integer
                      format: int64
                      description: Revision of the store.
                    term:
                      type: integer
                      format: int64
                      description: Term of the leader.
                tls:
                  type: object
                  description: The CAs that clients must trust. A change is the event CAAdded or CAChanged.
                  required: [issuer]
                  properties:
                    issuer:
                      type: string
                      description: Hash of the CA that has signed the served certificate.
                    authorities:
                      type: array
                      description: Beginnings of the SHA-256 fingerprints of the CAs for clients.
                      items:
                        type: string
                leader:
                  type: object
                  description: The leader, as last reported by the replicas. Unset if there is no leader.
                  required: [name, term]
                  properties:
                    name:
                      type: string
                      description: Name of the leader's pod.
                    term:
                      type: integer
                      format: int64
                      description: Term of the leader. It increases with each election.
                lagSeconds:
                  type: integer
                  format: int64
                  description: >-
                    Approximate lag of the slowest ready replica. A lag below 5 seconds is reported as 0. The value
                    changes only when it is wrong by half. The metric slkv_replica_lag_seconds is exact.
                memory:
                  type: object
                  description: The memory of new replicas, while autoscaling.maxMemory has raised it above spec.resources.
                  properties:
                    request:
                      type: string
                      description: The memory request.
                    limit:
                      type: string
                      description: The memory limit.
                starts:
                  type: array
                  description: The latest start of each running replica. Replicas before version 0.3 are missing.
                  x-kubernetes-list-type: atomic
                  items:
                    type: object
                    required: [pod, source, phase]
                    properties:
                      pod:
                        type: string
                        description: Name of the replica's pod.
                      source:
                        type: string
                        description: Source of the replica's data, Peer or Log.
                      donor:
                        type: string
                        description: The pod that has sent the data, or the snapshot in the topic.
                      phase:
                        type: string
                        description: Searching, Receiving, Verifying, Replaying or Done.
                      progressPercent:
                        type: integer
                        format: int32
                        description: Progress of the phase, in steps of 10.
                      seconds:
                        type: number
                        description: Duration of a finished start, without the start of the pod.
                      fallbackReason:
                        type: string
                        description: The reason why the replica has given up a start from a peer.
                backup:
                  type: object
                  description: State of the scheduled backups. Unset without spec.backup.
                  properties:
                    lastSuccess:
                      type: object
                      description: >-
                        The last good backup. It has only job and completionTime if the Job's pod was deleted before the
                        operator read it.
                      required: [job, completionTime]
                      properties:
                        job:
                          type: string
                          description: Name of the Job, which may be gone.
                        completionTime:
                          type: string
                          format: date-time
                          description: Time at which the backup ended.
                        location:
                          type: string
                          description: URL of the backup.
                        time:
                          type: string
                          format: date-time
                          description: The moment whose data the backup has.
                        revision:
                          type: integer
                          format: int64
                          description: The revision whose data the backup has.
                        keys:
                          type: integer
                          format: int64
                          description: Number of keys.
                        sizeBytes:
                          type: integer
                          format: int64
                          description: Size of the compressed backup.
                        warnings:
                          type: array
                          description: Problems that did not prevent the backup, such as a retention that deleted nothing.
                          x-kubernetes-list-type: atomic
                          items:
                            type: string
                        destinationDigest:
                          type: string
                          description: Digest of the destination's URL, endpoint and region.
                    lastFailure:
                      type: object
                      description: The last failure. Unset if a good backup has followed it.
                      required: [job, time, message]
                      properties:
                        job:
                          type: string
                          description: Name of the Job, which may be gone.
                        time:
                          type: string
                          format: date-time
                          description: Time at which the Job ended, or was created if it can't start.
                        message:
                          type: string
                          description: The cause.
                    dueTime:
                      type: string
                      format: date-time
                      description: First scheduled time after the last good backup.
                    topicId:
                      type: string
                      description: The topic that these fields describe.
                    storeId:
                      type: string
                      description: The store that these fields describe.
                    since:
                      type: string
                      format: date-time
                      description: Earlier Jobs have backed up a former store, and do not count.
                restore:
                  type: object
                  description: State of the restore. Unset if the store has neither spec.bootstrap nor restored data.
                  required: [state]
                  properties:
                    state:
                      type: string
                      enum: [None, Awaited, Running, Finished]
                      description: >-
                        With "Awaited" and "Running", the store refuses clients. "None" means that the topic was already in
                        use, so nothing was restored.
                    backupRevision:
                      type: integer
                      format: int64
                      description: Revision of the restored backup, or of the copied store.
                    location:
                      type: string
                      description: URL of the backup that spec.bootstrap.backup has restored.
                    warnings:
                      type: array
                      description: Problems that did not prevent that restore, such as a folder with several stores.
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                    empty:
                      type: boolean
                      description: True if the store has started without a backup.
                    manual:
                      type: boolean
                      description: True while a user's restore runs instead of spec.bootstrap.
                plan:
                  type: array
                  description: Pending changes, listed while the annotation sharedlog.dev/plan pauses the store.
                  maxItems: 64
                  items:
                    type: string
                    maxLength: 4096
                scaling:
                  type: object
                  description: Decisions of the autoscaler, with autoscaling.mode BuiltIn.
                  properties:
                    desiredReplicas:
                      type: integer
                      format: int32
                      description: Number of replicas that the autoscaler has set.
                    specReplicas:
                      type: integer
                      format: int32
                      description: The last spec.replicas that the autoscaler has seen.
                    crossZone:
                      type: boolean
                      description: True while the autoscaler lets the Service route clients across zones.
                    changes:
                      type: array
                      description: Latest changes of the replica count, newest first.
                      maxItems: 10
                      items:
                        type: object
                        required: [time, from, to, reason, message]
                        properties:
                          time:
                            type: string
                            format: date-time
                            description: Time of the change.
                          from:
                            type: integer
                            format: int32
                            description: Number of replicas before the change.
                          to:
                            type: integer
                            format: int32
                            description: Number of replicas after the change.
                          reason:
                            type: string
                            description: Name of the autoscaling rule that caused the change.
                          message:
                            type: string
                            description: Explanation with the measured figures.
                    memory:
                      type: object
                      description: Internal state that the autoscaler needs after a restart. Its format may change.
                      x-kubernetes-preserve-unknown-fields: true
                conditions:
                  type: array
                  description: >-
                    Available says whether clients can read and write. Ready says whether the store is as specified.
                    The other conditions have details. The operator keeps conditions that other programs add.
                  maxItems: 32
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status, reason, message, lastTransitionTime]
                    properties:
                      type:
                        type: string
                        description: Type of the condition.
                        maxLength: 316
                      status:
                        type: string
                        description: True, False, or Unknown if the operator could not observe it.
                        enum: ["True", "False", Unknown]
                      reason:
                        type: string
                        description: Machine-readable reason for the status, in CamelCase.
                        maxLength: 1024
                      message:
                        type: string
                        description: Human-readable description of the cause and the remedy.
                        maxLength: 32768
                      lastTransitionTime:
                        type: string
                        format: date-time
                        description: Last time that the status of the condition changed.
                      observedGeneration:
                        type: integer
                        format: int64
                        description: The generation of the spec that this condition describes.
