# The SharedLogKV operator, for all namespaces of a cluster. docs/getting-started.md shows how to use this file.
# `make manifests IMAGE=...` sets the image. All else is rendered from charts/sharedlogkv.
apiVersion: v1
kind: Namespace
metadata:
  name: sharedlogkv-system
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sharedlogkv
  namespace: sharedlogkv-system
  labels:
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: "0.5.0"
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: sharedlogkv-operator
      app.kubernetes.io/instance: sharedlogkv
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: sharedlogkv
  namespace: sharedlogkv-system
  labels:
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: "0.5.0"
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: 0.5.0
  name: sharedlogkvs.sharedlog.dev
spec:
  group: sharedlog.dev
  names:
    categories:
    - sharedlog
    kind: SharedLogKV
    listKind: SharedLogKVList
    plural: sharedlogkvs
    shortNames:
    - slkv
    singular: sharedlogkv
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Ready replicas and desired replicas.
      jsonPath: .status.replicaSummary
      name: Ready
      type: string
    - description: The reason of the condition Ready.
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Status
      type: string
    - description: Name of the leader's pod, with writeMode Leader.
      jsonPath: .status.leader.name
      name: Leader
      type: string
    - description: Seconds by which the slowest ready replica is behind the topic.
      jsonPath: .status.lagSeconds
      name: Lag
      type: integer
    - description: Age of the last good backup.
      jsonPath: .status.backup.lastSuccess.completionTime
      name: Backup
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: True if clients can read and write.
      jsonPath: .status.conditions[?(@.type=="Available")].status
      name: Available
      priority: 1
      type: string
    - description: False if backups fail or are overdue.
      jsonPath: .status.conditions[?(@.type=="BackedUp")].status
      name: BackedUp
      priority: 1
      type: string
    - description: The write mode.
      jsonPath: .spec.writeMode
      name: Mode
      priority: 1
      type: string
    - description: The Kafka topic that holds the data.
      jsonPath: .status.topic.name
      name: Topic
      priority: 1
      type: string
    - description: The rule of the autoscaler's last decision.
      jsonPath: .status.conditions[?(@.type=="ScalingActive")].reason
      name: Scaling
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A key-value store whose data is one compacted Kafka topic, served
          by stateless replicas.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: Desired state of the store.
            properties:
              access:
                default:
                  mode: Authenticated
                description: Users and their rights. A change restarts no replica.
                  The user admin always exists; its token is in the Secret <name>-admin.
                properties:
                  corsOrigins:
                    description: Origins of the pages that may send requests from
                      a browser, such as https://app.example.
                    items:
                      maxLength: 270
                      type: string
                      x-kubernetes-validations:
                      - message: an origin has a scheme, and no path or wildcard,
                          like https://app.example
                        rule: self.matches('(?i)^https?://[a-z0-9]([-a-z0-9.]*[a-z0-9])?(:[0-9]{1,5})?/?$')
                    maxItems: 64
                    type: array
                  defaultQuotaBytes:
                    description: Quota of each prefix that a role from etcd's API
                      may write and that quotas does not list, such as 100Mi.
                    maxLength: 32
                    minimum: 1
                    pattern: ^([0-9]{1,15}[Bb]?|[0-9]{1,6}([.][0-9]{1,6})? ?([KkMGgTt]|[KkMmGgTt]([Ii][Bb]?|[Bb])))$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: defaultQuotaBytes must be above 0; remove the field
                        for no quota
                      rule: type(self) == int || self.matches('[1-9]')
                  historyStarts:
                    description: Hides the past of up to 1,000 prefixes from their
                      next tenants. Users who may read all keys still see it.
                    items:
                      properties:
                        prefix:
                          description: The entry covers the keys that begin with this
                            text.
                          maxLength: 256
                          type: string
                        revision:
                          description: Revision at which the former tenant's keys
                            were gone. A replica below it refuses reads of the prefix
                            (503).
                          format: int64
                          minimum: 0
                          type: integer
                      required:
                      - prefix
                      - revision
                      type: object
                    maxItems: 1000
                    type: array
                    x-kubernetes-list-map-keys:
                    - prefix
                    x-kubernetes-list-type: map
                  limits:
                    description: Limits for each user at each replica. Above them,
                      requests wait or get status 429.
                    properties:
                      connections:
                        description: Maximum number of open connections. 0 means no
                          limit.
                        maximum: 1000000000
                        minimum: 0
                        type: integer
                      readBytesPerSecond:
                        description: Rate of sent bytes above which a replica delays
                          a user's lists, large values and events. Admins have no
                          limit. 0 means no limit.
                        maxLength: 32
                        minimum: 0
                        pattern: ^([0-9]{1,15}[Bb]?|[0-9]{1,6}([.][0-9]{1,6})? ?([KkMGgTt]|[KkMmGgTt]([Ii][Bb]?|[Bb])))$
                        x-kubernetes-int-or-string: true
                      requestsPerSecond:
                        description: Maximum rate of requests. 0 means no limit.
                        maximum: 1000000000
                        minimum: 0
                        type: integer
                      writeBytesPerSecond:
                        description: Maximum rate of written bytes, such as 1Mi. 0
                          means no limit.
                        maxLength: 32
                        minimum: 0
                        pattern: ^([0-9]{1,15}[Bb]?|[0-9]{1,6}([.][0-9]{1,6})? ?([KkMGgTt]|[KkMmGgTt]([Ii][Bb]?|[Bb])))$
                        x-kubernetes-int-or-string: true
                    type: object
                  mode:
                    default: Authenticated
                    description: '"Authenticated" refuses requests without credentials.
                      "Open" lets every client read and write all keys. The admin
                      port needs credentials in both modes.'
                    enum:
                    - Authenticated
                    - Open
                    - authenticated
                    - open
                    - AUTHENTICATED
                    - OPEN
                    maxLength: 16
                    type: string
                  quotas:
                    description: Size limits of up to 1,000 prefixes, counted like
                      maxBytes. Deletions always succeed.
                    items:
                      properties:
                        maxBytes:
                          allOf:
                          - pattern: '[1-9]'
                          description: Size above 0, such as 100Mi. A write that would
                            exceed it is refused (507).
                          maxLength: 32
                          minimum: 1
                          pattern: ^([0-9]{1,15}[Bb]?|[0-9]{1,6}([.][0-9]{1,6})? ?([KkMGgTt]|[KkMmGgTt]([Ii][Bb]?|[Bb])))$
                          x-kubernetes-int-or-string: true
                        prefix:
                          description: The quota counts the keys that begin with this
                            text.
                          maxLength: 256
                          type: string
                      required:
                      - prefix
                      - maxBytes
                      type: object
                    maxItems: 1000
                    type: array
                    x-kubernetes-list-map-keys:
                    - prefix
                    x-kubernetes-list-type: map
                  users:
                    description: Up to 64 users in addition to admin. Two users must
                      not share a credential.
                    items:
                      properties:
                        commonNames:
                          description: Common names of the user's client certificates.
                          items:
                            maxLength: 64
                            minLength: 1
                            type: string
                          maxItems: 8
                          type: array
                        limits:
                          description: Limits for each user at each replica. Above
                            them, requests wait or get status 429.
                          properties:
                            connections:
                              description: Maximum number of open connections. 0 means
                                no limit.
                              maximum: 1000000000
                              minimum: 0
                              type: integer
                            readBytesPerSecond:
                              description: Rate of sent bytes above which a replica
                                delays a user's lists, large values and events. Admins
                                have no limit. 0 means no limit.
                              maxLength: 32
                              minimum: 0
                              pattern: ^([0-9]{1,15}[Bb]?|[0-9]{1,6}([.][0-9]{1,6})?
                                ?([KkMGgTt]|[KkMmGgTt]([Ii][Bb]?|[Bb])))$
                              x-kubernetes-int-or-string: true
                            requestsPerSecond:
                              description: Maximum rate of requests. 0 means no limit.
                              maximum: 1000000000
                              minimum: 0
                              type: integer
                            writeBytesPerSecond:
                              description: Maximum rate of written bytes, such as
                                1Mi. 0 means no limit.
                              maxLength: 32
                              minimum: 0
                              pattern: ^([0-9]{1,15}[Bb]?|[0-9]{1,6}([.][0-9]{1,6})?
                                ?([KkMGgTt]|[KkMmGgTt]([Ii][Bb]?|[Bb])))$
                              x-kubernetes-int-or-string: true
                          type: object
                        name:
                          description: Name of the user in the audit log and in the
                            history. The names admin, operator and monitor are reserved.
                          maxLength: 63
                          pattern: ^[a-z0-9]([-a-z0-9._]*[a-z0-9])?$
                          type: string
                        rules:
                          description: Rights of the user. Rules add up, and everything
                            else is refused.
                          items:
                            properties:
                              actions:
                                description: '"monitor" reads metrics and status.
                                  "admin" includes all other actions. With the empty
                                  prefix, it also allows the commands of the admin
                                  port.'
                                items:
                                  enum:
                                  - read
                                  - write
                                  - admin
                                  - monitor
                                  - Read
                                  - Write
                                  - Admin
                                  - Monitor
                                  - READ
                                  - WRITE
                                  - ADMIN
                                  - MONITOR
                                  maxLength: 16
                                  type: string
                                maxItems: 4
                                minItems: 1
                                type: array
                              prefix:
                                description: The rule applies to keys that begin with
                                  this text; "" for all keys.
                                maxLength: 256
                                type: string
                            required:
                            - prefix
                            - actions
                            type: object
                            x-kubernetes-validations:
                            - message: the action monitor needs the empty prefix,
                                because metrics cover all keys
                              rule: self.prefix == '' || !self.actions.exists(action,
                                action in ['monitor', 'Monitor', 'MONITOR'])
                          maxItems: 32
                          type: array
                        secretName:
                          description: Name of a Secret that the operator creates
                            for this user, with SLKV_URL, SLKV_TOKEN, SLKV_CA and
                            ca.crt. Delete the Secret to get a new token.
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          type: string
                        serviceAccounts:
                          description: Service accounts of the user. Their tokens
                            need the audience sharedlogkv.
                          items:
                            properties:
                              name:
                                description: Name of the service account.
                                maxLength: 253
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                type: string
                              namespace:
                                description: Namespace of the service account. Defaults
                                  to this resource's namespace.
                                maxLength: 63
                                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                                type: string
                            required:
                            - name
                            type: object
                          maxItems: 8
                          type: array
                        tokenHashes:
                          description: SHA-256 hashes of the user's tokens, as lower-case
                            hexadecimal digits. Use long random tokens, because every
                            reader of this resource can test guesses against a hash.
                          items:
                            pattern: ^[0-9a-f]{64}$
                            type: string
                          maxItems: 8
                          type: array
                        tokenSecretRefs:
                          description: Secrets with the user's tokens. A token has
                            at least 32 characters.
                          items:
                            properties:
                              key:
                                default: token
                                description: Key in the Secret that contains the token.
                                maxLength: 253
                                pattern: ^[-._a-zA-Z0-9]+$
                                type: string
                              name:
                                description: Name of a Secret in the namespace of
                                  this resource.
                                maxLength: 253
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                type: string
                            required:
                            - name
                            type: object
                          maxItems: 8
                          type: array
                      required:
                      - name
                      - rules
                      type: object
                      x-kubernetes-validations:
                      - message: a user needs secretName, tokenSecretRefs, tokenHashes,
                          commonNames or serviceAccounts
                        rule: has(self.secretName) || has(self.tokenSecretRefs) ||
                          has(self.tokenHashes) || has(self.commonNames) || has(self.serviceAccounts)
                      - message: the user names admin, operator and monitor are reserved
                        rule: '!(self.name in [''admin'', ''operator'', ''monitor''])'
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
              autoscaling:
                default:
                  behavior:
                    scaleDown:
                      periodSeconds: 30
                      stabilizationWindowSeconds: 300
                    scaleUp:
                      stabilizationWindowSeconds: 0
                  catchUpSeconds: 120
                  maxReplicas: 10
                  minReplicas: 2
                  mode: None
                  readUtilization: 75
                  targetLagSeconds: 5
                description: Settings of the built-in autoscaler. They change the
                  number of replicas only with the mode BuiltIn.
                properties:
                  behavior:
                    default:
                      scaleDown:
                        periodSeconds: 30
                        stabilizationWindowSeconds: 300
                      scaleUp:
                        stabilizationWindowSeconds: 0
                    description: Speed of scaling, as in a HorizontalPodAutoscaler.
                    properties:
                      scaleDown:
                        default:
                          periodSeconds: 30
                          stabilizationWindowSeconds: 300
                        description: Behavior when removing replicas. They are removed
                          one at a time.
                        properties:
                          periodSeconds:
                            default: 30
                            description: Minimum time between two scale-downs.
                            maxLength: 32
                            maximum: 1800
                            minimum: 1
                            pattern: (?i)^([0-9]{1,9}|([0-9]{1,7}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: periodSeconds must be from 1s to 1800s
                              rule: type(self) == int || duration(self.lowerAscii()
                                + '.0s') >= duration('1s') && duration(self.lowerAscii()
                                + '.0s') <= duration('1800s')
                          stabilizationWindowSeconds:
                            default: 300
                            description: A scale-down keeps the highest count that
                              was needed within this time.
                            maxLength: 32
                            maximum: 3600
                            minimum: 0
                            pattern: (?i)^([0-9]{1,9}|([0-9]{1,7}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: stabilizationWindowSeconds must be from 0s
                                to 3600s
                              rule: type(self) == int || duration(self.lowerAscii()
                                + '.0s') <= duration('3600s')
                        type: object
                      scaleUp:
                        default:
                          stabilizationWindowSeconds: 0
                        description: Behavior when adding replicas.
                        properties:
                          stabilizationWindowSeconds:
                            default: 0
                            description: A scale-up uses the lowest count that was
                              needed within this time.
                            maxLength: 32
                            maximum: 3600
                            minimum: 0
                            pattern: (?i)^([0-9]{1,9}|([0-9]{1,7}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: stabilizationWindowSeconds must be from 0s
                                to 3600s
                              rule: type(self) == int || duration(self.lowerAscii()
                                + '.0s') <= duration('3600s')
                        type: object
                    type: object
                  catchUpSeconds:
                    default: 120
                    description: Time allowed for returning to targetLagSeconds.
                    maxLength: 32
                    maximum: 86400
                    minimum: 1
                    pattern: (?i)^([0-9]{1,9}|([0-9]{1,7}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: catchUpSeconds must be from 1s to 86400s
                      rule: type(self) == int || duration(self.lowerAscii() + '.0s')
                        >= duration('1s') && duration(self.lowerAscii() + '.0s') <=
                        duration('86400s')
                  maxBrokerEgressBytesPerSecond:
                    description: Limits scale-ups by the rate at which all replicas
                      together fetch new records.
                    maxLength: 32
                    minimum: 1
                    pattern: ^([0-9]{1,15}[Bb]?|[0-9]{1,6}([.][0-9]{1,6})? ?([KkMGgTt]|[KkMmGgTt]([Ii][Bb]?|[Bb])))$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: maxBrokerEgressBytesPerSecond must be above 0
                      rule: type(self) == int || self.matches('[1-9]')
                  maxMemory:
                    description: 'Lets the replicas'' memory grow up to this limit,
                      such as 4Gi, in every mode. Before the store is full, the operator
                      doubles the request and the limit of spec.resources in a rollout.
                      Replicas without a limit get one in the first step. To shrink,
                      lower or remove this field: the replicas follow as soon as the
                      data fits, but never go below spec.resources.'
                    maxLength: 32
                    minimum: 134217728
                    pattern: ^([0-9]{1,15}[Bb]?|[0-9]{1,6}([.][0-9]{1,6})? ?([KkMGgTt]|[KkMmGgTt]([Ii][Bb]?|[Bb])))$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: maxMemory must be at least 128Mi
                      rule: type(self) == int || quantity(self.upperAscii().replace('
                        ', '').replace('B', '').replace('I', 'i').replace('K', 'k').replace('ki',
                        'Ki')).compareTo(quantity('128Mi')) >= 0
                  maxReplicas:
                    default: 10
                    description: Maximum number of replicas, not below minReplicas.
                      One extra replica may run while a slow one is replaced.
                    format: int32
                    maximum: 100
                    minimum: 1
                    type: integer
                  minReplicas:
                    default: 2
                    description: Minimum number of replicas.
                    format: int32
                    maximum: 100
                    minimum: 1
                    type: integer
                  mode:
                    default: None
                    description: 'None: spec.replicas sets the count, and a HorizontalPodAutoscaler
                      or KEDA may change it. BuiltIn: the operator scales by the lag
                      and its cause, starting at spec.replicas. External is a deprecated
                      name of None.'
                    enum:
                    - None
                    - BuiltIn
                    - External
                    - none
                    - builtIn
                    - external
                    - builtin
                    - NONE
                    - BUILTIN
                    - EXTERNAL
                    maxLength: 16
                    type: string
                  readUtilization:
                    default: 75
                    description: Target CPU utilization of a replica in percent, for
                      reads and records together. The rest is a reserve, which costs
                      replicas. Reads always get at least a quarter of the target.
                      In every mode, a replica moves clients only above two thirds
                      of the target.
                    format: int32
                    maximum: 95
                    minimum: 10
                    type: integer
                  targetLagSeconds:
                    default: 5
                    description: Highest acceptable lag of the replicas behind the
                      topic.
                    maxLength: 32
                    maximum: 3600
                    minimum: 1
                    pattern: (?i)^([0-9]{1,9}|([0-9]{1,7}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: targetLagSeconds must be from 1s to 3600s
                      rule: type(self) == int || duration(self.lowerAscii() + '.0s')
                        >= duration('1s') && duration(self.lowerAscii() + '.0s') <=
                        duration('3600s')
                type: object
                x-kubernetes-validations:
                - message: autoscaling.minReplicas may not exceed autoscaling.maxReplicas
                  rule: self.minReplicas <= self.maxReplicas
              backup:
                description: Scheduled backups to S3 or a compatible object storage.
                  Removing the field deletes no backup.
                properties:
                  destination:
                    description: The folder that receives the backups.
                    properties:
                      addressingStyle:
                        description: Puts the bucket's name into the path or the host
                          name. Defaults to Auto.
                        enum:
                        - Auto
                        - Path
                        - VirtualHosted
                        - auto
                        - path
                        - virtualHosted
                        - virtualhosted
                        - AUTO
                        - PATH
                        - VIRTUALHOSTED
                        maxLength: 16
                        type: string
                      caSecretRef:
                        description: Secret with the CA certificates that verify the
                          endpoint. Defaults to the public CAs.
                        properties:
                          key:
                            default: ca.crt
                            description: Key in the Secret that contains the PEM-encoded
                              CA certificates.
                            maxLength: 253
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                          name:
                            description: Name of a Secret in the namespace of this
                              resource.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: URL of the object storage. The default scheme
                          is https. Defaults to Amazon S3.
                        maxLength: 1024
                        pattern: ^(https?://)?[][A-Za-z0-9.:-]+(/[-A-Za-z0-9._~/]*)?$
                        type: string
                      region:
                        description: Region of the bucket.
                        maxLength: 63
                        pattern: ^[A-Za-z0-9][-A-Za-z0-9]*$
                        type: string
                      secretRef:
                        description: Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY,
                          and optionally AWS_SESSION_TOKEN.
                        properties:
                          name:
                            description: Name of a Secret in the namespace of this
                              resource.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                      serverSideEncryption:
                        description: Encryption of uploads. Defaults to the bucket's
                          setting.
                        properties:
                          algorithm:
                            description: S3's name of the encryption.
                            enum:
                            - AES256
                            - aws:kms
                            - aws:kms:dsse
                            - aes256
                            - AWS:KMS
                            - AWS:KMS:DSSE
                            maxLength: 16
                            type: string
                          kmsKeyId:
                            description: Id, alias or ARN of the KMS key.
                            maxLength: 2048
                            pattern: ^[-A-Za-z0-9_:/.]+$
                            type: string
                        required:
                        - algorithm
                        type: object
                        x-kubernetes-validations:
                        - message: kmsKeyId needs the algorithm aws:kms or aws:kms:dsse
                          rule: '!has(self.kmsKeyId) || self.algorithm.lowerAscii()
                            != ''aes256'''
                      serviceAccountName:
                        description: Service account whose workload identity may use
                          the bucket, instead of secretRef.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      url:
                        description: URL of the folder, as s3://bucket/folder/.
                        maxLength: 900
                        type: string
                        x-kubernetes-validations:
                        - message: url must have the form s3://bucket/folder/, without
                            the character $
                          rule: self.matches('^s3://[-A-Za-z0-9._]+(/[^$[:cntrl:]]*)?$')
                    required:
                    - url
                    type: object
                    x-kubernetes-validations:
                    - message: set either secretRef, for an access key, or serviceAccountName,
                        for workload identity
                      rule: has(self.secretRef) != has(self.serviceAccountName)
                  recipients:
                    description: Public keys of age, as age-keygen prints them. The
                      private key of each can decrypt the backups. An encrypted store
                      needs at least one.
                    items:
                      maxLength: 62
                      pattern: ^age1[02-9ac-hj-np-z]{58}$
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  retention:
                    description: Selects the backups that stay after a good backup.
                      A backup stays if either field keeps it. The newest backup always
                      stays. If unset, no backup is deleted.
                    properties:
                      count:
                        description: Number of newest backups that stay.
                        format: int32
                        minimum: 1
                        type: integer
                      maxAgeSeconds:
                        description: Age up to which backups stay, such as 48h or
                          30d. An ambiguous 7m keeps all backups.
                        maxLength: 32
                        maximum: 999999999
                        minimum: 60
                        pattern: (?i)^([0-9]{1,9}|[1-9][0-9]{0,3}d|([0-9]{1,6}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: backup.retention.maxAgeSeconds must be at least
                            1m
                          rule: type(self) == int || self.lowerAscii().endsWith('d')
                            || duration(self.lowerAscii() + '.0s') >= duration('60s')
                    type: object
                  schedule:
                    description: Times of the backups in cron format, such as "0 3
                      * * *", or a macro such as "@hourly".
                    maxLength: 256
                    type: string
                    x-kubernetes-validations:
                    - message: backup.schedule must have five fields (minute, hour,
                        day, month, weekday), as in "0 3 * * *", or be a macro such
                        as @hourly or @daily
                      rule: self.matches('^(@(yearly|annually|monthly|weekly|daily|midnight|hourly)|
                        *[-0-9*,/]+ +[-0-9*,/]+( +[-0-9A-Za-z*?,/]+){3} *)$')
                    - message: backup.schedule may have names such as JAN and MON,
                        but Kubernetes knows no L or W
                      rule: self.matches('(?i)^(@[a-z]+|([^a-z]|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec|sun|mon|tue|wed|thu|fri|sat)*)$')
                    - message: backup.schedule must name Sunday as 0 or SUN, because
                        Kubernetes knows no weekday 7
                      rule: '!self.matches('' ([^ ]*[-,])?7([-,/][^ ]*)? *$'')'
                  timeZone:
                    default: Etc/UTC
                    description: Time zone of the schedule, such as Europe/Berlin.
                    maxLength: 64
                    pattern: ^[A-Za-z][-+_A-Za-z0-9/]*$
                    type: string
                  timeoutSeconds:
                    default: 3600
                    description: Time for one backup with its retries. A backup is
                      overdue this long after its scheduled time.
                    maxLength: 32
                    maximum: 86400
                    minimum: 10
                    pattern: (?i)^([0-9]{1,9}|([0-9]{1,7}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: backup.timeoutSeconds must be from 10s to 24h
                      rule: type(self) == int || duration(self.lowerAscii() + '.0s')
                        >= duration('10s') && duration(self.lowerAscii() + '.0s')
                        <= duration('86400s')
                required:
                - schedule
                - destination
                type: object
              bootstrap:
                description: The first data of a new store. The store refuses clients
                  until it has all of it. The field has no effect on a topic that
                  a store has already used. Needs writeMode Leader. Adding or removing
                  it replaces the pods.
                properties:
                  backup:
                    description: A backup in object storage.
                    properties:
                      addressingStyle:
                        description: Puts the bucket's name into the path or the host
                          name. Defaults to Auto.
                        enum:
                        - Auto
                        - Path
                        - VirtualHosted
                        - auto
                        - path
                        - virtualHosted
                        - virtualhosted
                        - AUTO
                        - PATH
                        - VIRTUALHOSTED
                        maxLength: 16
                        type: string
                      allowEmpty:
                        description: Start empty if the folder has no backup. A folder
                          that can't be read is still an error.
                        type: boolean
                      caSecretRef:
                        description: Secret with the CA certificates that verify the
                          endpoint. Defaults to the public CAs.
                        properties:
                          key:
                            default: ca.crt
                            description: Key in the Secret that contains the PEM-encoded
                              CA certificates.
                            maxLength: 253
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                          name:
                            description: Name of a Secret in the namespace of this
                              resource.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: URL of the object storage. The default scheme
                          is https. Defaults to Amazon S3.
                        maxLength: 1024
                        pattern: ^(https?://)?[][A-Za-z0-9.:-]+(/[-A-Za-z0-9._~/]*)?$
                        type: string
                      identitySecretRef:
                        description: Secret with a private key of age, for an encrypted
                          backup.
                        properties:
                          name:
                            description: Name of a Secret in the namespace of this
                              resource.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                      region:
                        description: Region of the bucket.
                        maxLength: 63
                        pattern: ^[A-Za-z0-9][-A-Za-z0-9]*$
                        type: string
                      secretRef:
                        description: Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY,
                          and optionally AWS_SESSION_TOKEN.
                        properties:
                          name:
                            description: Name of a Secret in the namespace of this
                              resource.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                      serverSideEncryption:
                        description: Deprecated. It has no effect, because a restore
                          uploads nothing.
                        properties:
                          algorithm:
                            description: S3's name of the encryption.
                            enum:
                            - AES256
                            - aws:kms
                            - aws:kms:dsse
                            - aes256
                            - AWS:KMS
                            - AWS:KMS:DSSE
                            maxLength: 16
                            type: string
                          kmsKeyId:
                            description: Id, alias or ARN of the KMS key.
                            maxLength: 2048
                            pattern: ^[-A-Za-z0-9_:/.]+$
                            type: string
                        required:
                        - algorithm
                        type: object
                        x-kubernetes-validations:
                        - message: kmsKeyId needs the algorithm aws:kms or aws:kms:dsse
                          rule: '!has(self.kmsKeyId) || self.algorithm.lowerAscii()
                            != ''aes256'''
                      serviceAccountName:
                        description: Service account whose workload identity may use
                          the bucket, instead of secretRef.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      store:
                        description: Id or name of the store to restore, if the folder
                          has backups of several.
                        maxLength: 512
                        pattern: ^[^$[:cntrl:]]+$
                        type: string
                      time:
                        description: Restore the last backup before this moment, such
                          as 2026-03-01T14:05:00Z.
                        format: date-time
                        type: string
                      url:
                        description: URL of a backup, or of a folder for its newest
                          backup.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: url must have the form s3://bucket/folder/ or s3://bucket/folder/file,
                            without the character $
                          rule: self.matches('^s3://[-A-Za-z0-9._]+(/[^$[:cntrl:]]*)?$')
                    required:
                    - url
                    type: object
                    x-kubernetes-validations:
                    - message: set either secretRef, for an access key, or serviceAccountName,
                        for workload identity
                      rule: has(self.secretRef) != has(self.serviceAccountName)
                  store:
                    description: Another store, at a time, at a revision, or by default
                      at present. It is only read.
                    properties:
                      name:
                        description: Name of a SharedLogKV in the namespace of this
                          resource.
                        maxLength: 52
                        pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                        type: string
                      revision:
                        description: The revision to copy. It must be within the source's
                          history.
                        format: int64
                        minimum: 1
                        type: integer
                      secretRef:
                        description: Secret with SLKV_URL, SLKV_TOKEN and optionally
                          SLKV_CA, for a user who may read all keys.
                        properties:
                          name:
                            description: Name of a Secret in the namespace of this
                              resource.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                      time:
                        description: The moment to copy, such as 2026-03-01T14:05:00Z.
                          It must be within the source's history.
                        format: date-time
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: set either name, for a store of this namespace, or
                        secretRef, for any other store
                      rule: has(self.name) != has(self.secretRef)
                    - message: set either time or revision, not both
                      rule: '!has(self.time) || !has(self.revision)'
                type: object
                x-kubernetes-validations:
                - message: bootstrap needs either backup or store
                  rule: has(self.backup) != has(self.store)
              console:
                description: The web console at /ui/ of the data port.
                properties:
                  enabled:
                    default: true
                    description: Serve the console. It has only the rights of the
                      user's token. A change replaces the pods.
                    type: boolean
                type: object
              disruptionBudget:
                description: The PodDisruptionBudget, which limits evictions of replicas,
                  as in the drain of a node.
                properties:
                  enabled:
                    default: true
                    description: Create the budget. A single replica gets one only
                      with maxUnavailable 0.
                    type: boolean
                  maxUnavailable:
                    default: 1
                    description: Number or percentage of replicas that may be unavailable.
                      0 blocks all drains.
                    maxLength: 4
                    maximum: 100
                    minimum: 0
                    pattern: ^(100|[1-9]?[0-9])%$
                    x-kubernetes-int-or-string: true
                type: object
              encryption:
                description: Encrypts the topic. A topic is encrypted from its first
                  record or never, so adding or removing the field takes effect when
                  topic.moveFrom moves the store to a new topic.
                properties:
                  key:
                    description: Entry of the Secret that encrypts new records. A
                      change replaces the pods, once all of them have loaded the key.
                    maxLength: 253
                    pattern: ^[-._a-zA-Z0-9]+$
                    type: string
                  secretName:
                    description: Secret with the keys. Each entry is 32 random bytes
                      in base64 or hex. It must keep all of status.encryption.neededKeys.
                      The operator never creates, owns or deletes it.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                required:
                - secretName
                - key
                type: object
              etcd:
                description: etcd's v3 API, for etcdctl and all other clients of etcd.
                properties:
                  enabled:
                    default: false
                    description: Serve gRPC and the JSON gateway on port 2379 of the
                      pods and the Service. tls, access and networkPolicy apply as
                      on the data port. Needs writeMode Leader. A change replaces
                      the pods.
                    type: boolean
                  maxTxnOps:
                    description: Maximum comparisons of a transaction, and operations
                      in each branch; 128 if unset. Vitastor needs 100000. A change
                      replaces the pods.
                    maximum: 1000000000
                    minimum: 1
                    type: integer
                  userManagement:
                    description: Let admins manage further users and roles through
                      etcd's API. Needs access.mode Authenticated. A change replaces
                      the pods.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: etcd.userManagement needs etcd.enabled, because users are
                    managed through etcd's API
                  rule: self.enabled || !has(self.userManagement) || !self.userManagement
                - message: etcd.maxTxnOps needs etcd.enabled, because it applies only
                    to etcd's API
                  rule: self.enabled || !has(self.maxTxnOps)
              history:
                description: The past states of the store, for undo, for clones, and
                  for backups of an earlier moment.
                properties:
                  recordUsers:
                    description: Name the user of each change in the topic, and so
                      in the history and in backups; true if unset. Names that are
                      already recorded stay. A change replaces the pods.
                    type: boolean
                  retentionSeconds:
                    description: Time for which every moment stays reachable, such
                      as 24h or 7d. It sets min.compaction.lag.ms of the topic. A
                      longer time needs more storage, and a start from the log takes
                      longer. The minimum is 10 minutes. If unset, a new topic gets
                      the minimum, and an existing topic keeps a longer time, so lower
                      the field before you remove it. Adding or removing it restarts
                      the replicas one by one.
                    maxLength: 32
                    maximum: 999999999
                    minimum: 600
                    pattern: (?i)^([0-9]{1,9}|[1-9][0-9]{0,3}d|([0-9]{1,6}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: history.retentionSeconds must be at least 10m
                      rule: type(self) == int || self.lowerAscii().endsWith('d') ||
                        duration(self.lowerAscii() + '.0s') >= duration('600s')
                type: object
              image:
                description: Container image of the replicas. Defaults to the replica
                  image configured in the operator.
                maxLength: 1024
                minLength: 1
                pattern: ^\S+$
                type: string
              inheritedMetadata:
                description: Labels and annotations of all children, including the
                  Secrets. A change restarts no replica. For the pods, use podTemplate.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 16384
                      type: string
                    description: Additional annotations. On the Service, service.annotations
                      override them.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: inheritedMetadata.annotations may not set sharedlog.dev/*
                        or deployment.kubernetes.io/*, because the operator and Kubernetes
                        set them
                      rule: self.all(key, !key.startsWith('sharedlog.dev/') && !key.startsWith('deployment.kubernetes.io/'))
                    - message: a key must be a name with an optional DNS subdomain
                        prefix, such as example.com/my-name
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                  labels:
                    additionalProperties:
                      maxLength: 63
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      type: string
                    description: Additional labels. The labels that the operator sets
                      are not allowed.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: inheritedMetadata.labels may not set app.kubernetes.io/name,
                        instance, component, managed-by or sharedlog.dev/*, because
                        the operator finds its children by these labels
                      rule: self.all(key, !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/instance',
                        'app.kubernetes.io/component', 'app.kubernetes.io/managed-by'])
                        && !key.startsWith('sharedlog.dev/'))
                    - message: a key must be a name with an optional DNS subdomain
                        prefix, such as example.com/my-name
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                type: object
              jobTemplate:
                description: Additions to the pods that take and restore backups.
                  They also get the image of the replicas, and from podTemplate the
                  pull secrets, the service account, the security contexts, the DNS
                  settings, the host aliases, hostUsers, the scheduler and the choice
                  of nodes.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 16384
                      type: string
                    description: Annotations of the pods.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: a key must be a name with an optional DNS subdomain
                        prefix, such as example.com/my-name
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                  env:
                    description: Additional environment variables. They replace the
                      operator's variables of the same name.
                    items:
                      properties:
                        name:
                          description: Name of the item. Its other fields are as in
                            a pod.
                          maxLength: 253
                          type: string
                      required:
                      - name
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                  labels:
                    additionalProperties:
                      maxLength: 63
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      type: string
                    description: Additional labels of the pods. The labels that the
                      operator sets are not allowed.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: jobTemplate.labels may not set app.kubernetes.io/name,
                        instance, component, managed-by or sharedlog.dev/*, because
                        the operator selects pods by these labels
                      rule: self.all(key, !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/instance',
                        'app.kubernetes.io/component', 'app.kubernetes.io/managed-by'])
                        && !key.startsWith('sharedlog.dev/'))
                    - message: a key must be a name with an optional DNS subdomain
                        prefix, such as example.com/my-name
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                  resources:
                    description: Compute resources of each container. Defaults to
                      requests of 100m CPU and 128Mi of memory.
                    properties:
                      limits:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 64
                          minimum: 0
                          pattern: ^\+?([0-9]+|[0-9]+\.[0-9]*|\.[0-9]+)(([KMGTPE]i)|[numkMGTPE]|([eE][-+]?[0-9]+))?$
                          x-kubernetes-int-or-string: true
                        description: Quantities by resource name, such as cpu or memory.
                        maxProperties: 12
                        type: object
                      requests:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 64
                          minimum: 0
                          pattern: ^\+?([0-9]+|[0-9]+\.[0-9]*|\.[0-9]+)(([KMGTPE]i)|[numkMGTPE]|([eE][-+]?[0-9]+))?$
                          x-kubernetes-int-or-string: true
                        description: Quantities by resource name, such as cpu or memory.
                        maxProperties: 12
                        type: object
                    type: object
                type: object
              kafka:
                description: The Kafka cluster that holds the topic.
                properties:
                  bootstrapServers:
                    description: Brokers for the first connection, as host:port, separated
                      by commas or spaces. The default port is 9092. Enclose IPv6
                      addresses in brackets. A prefix such as SASL_SSL:// needs the
                      matching fields tls and sasl.
                    maxLength: 1024
                    pattern: (?i)^ *(((SASL_)?(PLAINTEXT|SSL)://)?([a-z0-9]([a-z0-9._-]*[a-z0-9])?|\[[0-9a-f]{0,4}(:[0-9a-f.]{0,15}){2,8}\])(:([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?([,
                      \t\n]+|$))+$
                    type: string
                    x-kubernetes-validations:
                    - message: a port follows its host after a colon, as in kafka:9092
                      rule: '!self.matches(''(^|[, \\t\\n])[0-9]+([, \\t\\n]|$)'')'
                  clientPropertiesSecretRef:
                    description: Secret with a client.properties file in Java's or
                      librdkafka's form, instead of tls and sasl. Files that it names,
                      such as a trust store, are entries of the same Secret, by their
                      base names.
                    properties:
                      key:
                        description: Key in the Secret that contains the file. Defaults
                          to client.properties.
                        maxLength: 253
                        pattern: ^[-._a-zA-Z0-9]+$
                        type: string
                      name:
                        description: Name of a Secret in the namespace of this resource.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                    required:
                    - name
                    type: object
                  sasl:
                    description: SASL authentication. If unset, SASL is not used.
                      A client certificate can be used at the same time.
                    properties:
                      awsIam:
                        description: Logs in to Amazon MSK with IAM. The pods' service
                          account assumes a role, with a token for the audience sts.amazonaws.com.
                        properties:
                          region:
                            description: AWS region of the cluster. Defaults to the
                              region in the brokers' host names.
                            maxLength: 32
                            type: string
                            x-kubernetes-validations:
                            - message: region must be an AWS region, such as eu-west-1
                              rule: self.matches('^[a-z]+(-[a-z]+)+-[0-9]+$')
                          roleArn:
                            description: The IAM role. Its trust policy must name
                              the pods' service account.
                            maxLength: 2048
                            type: string
                            x-kubernetes-validations:
                            - message: roleArn must have the form arn:aws:iam::123456789012:role/NAME
                              rule: self.matches('^arn:aws[-a-z]*:iam::[0-9]{12}:role/[-A-Za-z0-9_+=,.@/]+$')
                        required:
                        - roleArn
                        type: object
                      extensions:
                        additionalProperties:
                          maxLength: 1024
                          pattern: ^[-A-Za-z0-9._~:/@+,]+$
                          type: string
                        description: SASL extensions that are sent with the token,
                          such as logicalCluster and identityPoolId for Confluent
                          Cloud.
                        maxProperties: 16
                        type: object
                        x-kubernetes-validations:
                        - message: the name of an extension has only letters and is
                            not auth; write logicalCluster for extension_logicalCluster
                          rule: self.all(key, key.matches('^[A-Za-z]{1,64}$') && key
                            != 'auth')
                      google:
                        description: Logs in to Google's Managed Service for Apache
                          Kafka. The pods' service account acts as a Google service
                          account, by workload identity federation.
                        properties:
                          serviceAccountEmail:
                            description: The Google service account, which is the
                              Kafka user. The pods' service account needs the role
                              roles/iam.workloadIdentityUser on it.
                            maxLength: 254
                            pattern: ^[-a-z0-9._]+@[-a-z0-9.]+$
                            type: string
                          workloadIdentityProvider:
                            description: The provider that trusts this cluster, as
                              //iam.googleapis.com/projects/NUMBER/locations/global/workloadIdentityPools/POOL/providers/NAME,
                              which is also the token's audience. On GKE, it is identitynamespace:PROJECT.svc.id.goog:https://container.googleapis.com/v1/projects/PROJECT/locations/LOCATION/clusters/NAME,
                              and the audience is PROJECT.svc.id.goog.
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: workloadIdentityProvider must have the form
                                projects/NUMBER/locations/global/workloadIdentityPools/POOL/providers/NAME,
                                or on GKE identitynamespace:PROJECT.svc.id.goog:CLUSTER_URL
                              rule: self.matches('^((https:)?//iam[.]googleapis[.]com/)?projects/[0-9]+/locations/[-a-z0-9]+/workloadIdentityPools/[-a-z0-9]+/providers/[-a-z0-9]+$')
                                || self.matches('^identitynamespace:[-a-z0-9.]+:https://[-A-Za-z0-9./]+$')
                        required:
                        - workloadIdentityProvider
                        - serviceAccountEmail
                        type: object
                      mechanism:
                        description: The SASL mechanism. The brokers' listener must
                          have it enabled. PLAIN and OAUTHBEARER need tls.
                        enum:
                        - PLAIN
                        - SCRAM-SHA-256
                        - SCRAM-SHA-512
                        - OAUTHBEARER
                        - plain
                        - scram-sha-256
                        - scram-sha-512
                        - oauthbearer
                        - Plain
                        - Scram-sha-256
                        - Scram-sha-512
                        - Oauthbearer
                        maxLength: 16
                        type: string
                      oauth:
                        description: Source of the access tokens for OAUTHBEARER (client
                          credentials grant).
                        properties:
                          audience:
                            description: Audience to ask for, which Auth0 needs. Replicas
                              of an image without --kafka-oauth-audience ask for none.
                            maxLength: 1024
                            pattern: ^[!-~]([ -~]*[!-~])?$
                            type: string
                          caSecretRef:
                            description: Secret with the CA certificates that verify
                              the token endpoint. Defaults to the system's CAs.
                            properties:
                              key:
                                default: ca.crt
                                description: Key in the Secret that contains the PEM-encoded
                                  CA certificates.
                                maxLength: 253
                                pattern: ^[-._a-zA-Z0-9]+$
                                type: string
                              name:
                                description: Name of a Secret in the namespace of
                                  this resource.
                                maxLength: 253
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                type: string
                            required:
                            - name
                            type: object
                          clientAssertion:
                            description: Sends a token of the pods' service account
                              instead of a client secret (RFC 7523).
                            properties:
                              audience:
                                description: Audience of the service account's token.
                                  The service account must list it in its annotation
                                  sharedlog.dev/kafka-audiences. The API server's
                                  own audiences are refused.
                                maxLength: 512
                                pattern: ^[-A-Za-z0-9._~:/?#@%=&+]+$
                                type: string
                            required:
                            - audience
                            type: object
                          scope:
                            description: Scopes to ask for, separated by spaces.
                            maxLength: 1024
                            pattern: ^[!-~]([ -~]*[!-~])?$
                            type: string
                          tokenUrl:
                            description: The https URL of the token endpoint. Redirects
                              are not followed.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: tokenUrl must be an https URL without a user,
                                a password or a fragment
                              rule: '(self.contains('':/'') ? self : ''https://''
                                + self) .matches(''^https://[][A-Za-z0-9.:-]+(/[-A-Za-z0-9._~%/?=&:@+,]*)?$'')'
                        required:
                        - tokenUrl
                        type: object
                      passwordSecretRef:
                        description: Secret with the user's password. With oauth,
                          the client secret.
                        properties:
                          key:
                            default: password
                            description: Key in the Secret that contains the password.
                              A line break at the end is ignored.
                            maxLength: 253
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                          name:
                            description: Name of a Secret in the namespace of this
                              resource.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                      serviceAccountToken:
                        description: Sends a token of the pods' service account to
                          the brokers, which must trust this cluster as an issuer.
                        properties:
                          audience:
                            description: Audience of the service account's token.
                              The service account must list it in its annotation sharedlog.dev/kafka-audiences.
                              The API server's own audiences are refused.
                            maxLength: 512
                            pattern: ^[-A-Za-z0-9._~:/?#@%=&+]+$
                            type: string
                        required:
                        - audience
                        type: object
                      username:
                        description: Name of the Kafka user. With oauth, the client
                          id; optional with an assertion.
                        maxLength: 255
                        pattern: ^[!-~]([ -~]*[!-~])?$
                        type: string
                    required:
                    - mechanism
                    type: object
                    x-kubernetes-validations:
                    - message: exactly one of sasl.awsIam, sasl.google, sasl.serviceAccountToken
                        and sasl.oauth must be set with the mechanism OAUTHBEARER
                      rule: self.mechanism.lowerAscii() != 'oauthbearer' || [has(self.oauth),
                        has(self.awsIam), has(self.google), has(self.serviceAccountToken)]
                        .exists_one(isSet, isSet)
                    - message: awsIam, google, serviceAccountToken, oauth and extensions
                        work with the mechanism OAUTHBEARER, and with no other
                      rule: self.mechanism.lowerAscii() == 'oauthbearer' || !has(self.oauth)
                        && !has(self.awsIam) && !has(self.google) && !has(self.serviceAccountToken)
                        && !has(self.extensions)
                    - fieldPath: .username
                      message: set the Kafka user, or with sasl.oauth the client id
                      reason: FieldValueRequired
                      rule: has(self.username) || self.mechanism.lowerAscii() == 'oauthbearer'
                        && (!has(self.oauth) || has(self.oauth.clientAssertion))
                    - fieldPath: .passwordSecretRef
                      message: name the Secret with the password, or with sasl.oauth
                        the client secret
                      reason: FieldValueRequired
                      rule: has(self.passwordSecretRef) || self.mechanism.lowerAscii()
                        == 'oauthbearer' && (!has(self.oauth) || has(self.oauth.clientAssertion))
                    - message: awsIam, google and serviceAccountToken log in as the
                        pods' service account; remove username and passwordSecretRef
                      rule: '!has(self.awsIam) && !has(self.google) && !has(self.serviceAccountToken)
                        || !has(self.username) && !has(self.passwordSecretRef)'
                    - message: oauth.clientAssertion replaces the client secret; remove
                        passwordSecretRef
                      rule: '!has(self.oauth) || !has(self.oauth.clientAssertion)
                        || !has(self.passwordSecretRef)'
                  tls:
                    description: Enables TLS, and verifies the certificates and host
                      names of the brokers. Set it to {} to trust the system's certificate
                      authorities (CAs). If unset, connections are not encrypted.
                    properties:
                      caSecretRef:
                        description: Secret with the CA certificates that verify the
                          brokers. Defaults to the system's CAs.
                        properties:
                          key:
                            default: ca.crt
                            description: Key in the Secret that contains the PEM-encoded
                              CA certificates.
                            maxLength: 253
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                          name:
                            description: Name of a Secret in the namespace of this
                              resource.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                      clientCertificateSecretRef:
                        description: Secret with a client certificate for mutual TLS.
                          If unset, no certificate is sent.
                        properties:
                          certificate:
                            default: tls.crt
                            description: Key in the Secret that contains the PEM-encoded
                              certificate and its chain. For a user of Strimzi, it
                              is user.crt.
                            maxLength: 253
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                          name:
                            description: Name of a Secret in the namespace of this
                              resource.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                          privateKey:
                            default: tls.key
                            description: Key in the Secret that contains the PEM-encoded,
                              unencrypted private key. For a user of Strimzi, it is
                              user.key.
                            maxLength: 253
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                        required:
                        - name
                        type: object
                      trustReplacedCAs:
                        description: Also trusts entries such as ca-2027-01-31T10-00-00Z.crt
                          in the Secret of caSecretRef, where Strimzi keeps a CA while
                          it replaces it. The replicas then mount the whole Secret,
                          so it must not have the CA's private key. Defaults to false.
                        type: boolean
                    type: object
                    x-kubernetes-validations:
                    - message: trustReplacedCAs needs caSecretRef
                      rule: '!has(self.trustReplacedCAs) || !self.trustReplacedCAs
                        || has(self.caSecretRef)'
                required:
                - bootstrapServers
                type: object
                x-kubernetes-validations:
                - message: sasl.mechanism PLAIN needs tls, because it does not encrypt
                    the password; set tls to {} to use the system's CAs
                  rule: '!has(self.sasl) || self.sasl.mechanism.lowerAscii() != ''plain''
                    || has(self.tls)'
                - message: sasl.mechanism OAUTHBEARER needs tls, because it does not
                    encrypt the token; set tls to {} to use the system's CAs
                  rule: '!has(self.sasl) || self.sasl.mechanism.lowerAscii() != ''oauthbearer''
                    || has(self.tls)'
                - message: clientPropertiesSecretRef holds the whole login; remove
                    tls and sasl
                  rule: '!has(self.clientPropertiesSecretRef) || !has(self.tls) &&
                    !has(self.sasl)'
                - message: a broker with the prefix SSL:// or SASL_SSL:// needs tls;
                    set it to {} for the system's CAs
                  rule: '!self.bootstrapServers.matches(''(?i)SSL://'') || has(self.tls)
                    || has(self.clientPropertiesSecretRef)'
                - message: a broker with the prefix SASL_PLAINTEXT:// or SASL_SSL://
                    needs sasl
                  rule: '!self.bootstrapServers.matches(''(?i)SASL_[A-Z]+://'') ||
                    has(self.sasl) || has(self.clientPropertiesSecretRef)'
              leader:
                default:
                  leaseSeconds: 3
                description: Settings of the leader election. Used only with writeMode
                  Leader.
                properties:
                  leaseSeconds:
                    default: 3
                    description: Duration of the leader's lease, from 2 to 60 seconds.
                      The leader keeps its term through an outage of Kafka of up to
                      twice this time. With a longer lease, a failover takes longer.
                    maxLength: 32
                    pattern: (?i)^([0-9]{1,9}|([0-9]{1,7}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: leader.leaseSeconds must be from 2 to 60; a shorter
                        lease can expire before a busy leader renews it
                      rule: 'type(self) == int ? self >= 2 && self <= 60 : duration(self.lowerAscii()
                        + ''.0s'') >= duration(''2s'') && duration(self.lowerAscii()
                        + ''.0s'') <= duration(''60s'')'
                type: object
              logSnapshots:
                description: Whether the leader appends snapshots to the topic, which
                  shorten a start after the loss of all pods. Defaults to true. A
                  change restarts the replicas one by one.
                type: boolean
              maxBytes:
                description: Size limit of the store, such as 1Gi. It counts all keys
                  and values, and a fixed amount for each key. A write that would
                  make the store larger than the limit is refused (507). The default
                  is half of the replicas' memory limit, or half of the node's memory
                  if they have none. A write that creates neither a key nor a lease
                  may exceed the limit by a tenth, and deletions always succeed. A
                  change restarts the replicas one by one.
                maxLength: 32
                minimum: 1048576
                pattern: ^([0-9]{1,15}[Bb]?|[0-9]{1,6}([.][0-9]{1,6})? ?([KkMGgTt]|[KkMmGgTt]([Ii][Bb]?|[Bb])))$
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: maxBytes must be at least 1Mi
                  rule: type(self) == int || quantity(self.upperAscii().replace('
                    ', '').replace('B', '').replace('I', 'i').replace('K', 'k').replace('ki',
                    'Ki')).compareTo(quantity('1Mi')) >= 0
              maxLagSeconds:
                description: 'Deprecated: use reads.shedAtLagSeconds, not reads.maxLagSeconds.
                  This field applies while reads.shedAtLagSeconds has its default.'
                format: int32
                maximum: 3600
                minimum: 0
                type: integer
              networkPolicy:
                default:
                  enabled: true
                description: The NetworkPolicy that limits connections to the replicas.
                properties:
                  clients:
                    description: Sources that may reach the data port, the etcd port
                      and the ports of sidecars, as in `from` of a NetworkPolicy.
                      By default, all sources may. An empty list admits none.
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                  enabled:
                    default: true
                    description: Create the NetworkPolicy.
                    type: boolean
                type: object
              podTemplate:
                description: Additions to the replicas' pods. The operator checks
                  them in a dry run of the Deployment, and reports mistakes with the
                  reason ChildRefused.
                properties:
                  affinity:
                    description: Affinity of the pods to nodes and to other pods.
                    properties:
                      nodeAffinity:
                        description: Scheduling rules based on the labels and fields
                          of nodes.
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: Nodes with the greatest sum of weights are
                              preferred.
                            items:
                              properties:
                                preference:
                                  description: A node selector term. Its requirements
                                    are ANDed.
                                  properties:
                                    matchExpressions:
                                      description: List of node selector requirements.
                                      items:
                                        properties:
                                          key:
                                            description: Label key or field that the
                                              requirement applies to.
                                            maxLength: 317
                                            minLength: 1
                                            type: string
                                          operator:
                                            description: Relationship of the key to
                                              the values.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            - Gt
                                            - Lt
                                            type: string
                                          values:
                                            description: Values to compare. Must be
                                              empty for Exists and DoesNotExist.
                                            items:
                                              maxLength: 253
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 16
                                      type: array
                                    matchFields:
                                      description: List of node selector requirements.
                                      items:
                                        properties:
                                          key:
                                            description: Label key or field that the
                                              requirement applies to.
                                            maxLength: 317
                                            minLength: 1
                                            type: string
                                          operator:
                                            description: Relationship of the key to
                                              the values.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            - Gt
                                            - Lt
                                            type: string
                                          values:
                                            description: Values to compare. Must be
                                              empty for Exists and DoesNotExist.
                                            items:
                                              maxLength: 253
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 16
                                      type: array
                                  type: object
                                weight:
                                  description: Weight of the term.
                                  format: int32
                                  maximum: 100
                                  minimum: 1
                                  type: integer
                              required:
                              - weight
                              - preference
                              type: object
                            maxItems: 16
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: Requirements that a node must meet to run
                              a replica.
                            properties:
                              nodeSelectorTerms:
                                description: List of node selector terms. The terms
                                  are ORed.
                                items:
                                  description: A node selector term. Its requirements
                                    are ANDed.
                                  properties:
                                    matchExpressions:
                                      description: List of node selector requirements.
                                      items:
                                        properties:
                                          key:
                                            description: Label key or field that the
                                              requirement applies to.
                                            maxLength: 317
                                            minLength: 1
                                            type: string
                                          operator:
                                            description: Relationship of the key to
                                              the values.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            - Gt
                                            - Lt
                                            type: string
                                          values:
                                            description: Values to compare. Must be
                                              empty for Exists and DoesNotExist.
                                            items:
                                              maxLength: 253
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 16
                                      type: array
                                    matchFields:
                                      description: List of node selector requirements.
                                      items:
                                        properties:
                                          key:
                                            description: Label key or field that the
                                              requirement applies to.
                                            maxLength: 317
                                            minLength: 1
                                            type: string
                                          operator:
                                            description: Relationship of the key to
                                              the values.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            - Gt
                                            - Lt
                                            type: string
                                          values:
                                            description: Values to compare. Must be
                                              empty for Exists and DoesNotExist.
                                            items:
                                              maxLength: 253
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 16
                                      type: array
                                  type: object
                                maxItems: 16
                                minItems: 1
                                type: array
                            required:
                            - nodeSelectorTerms
                            type: object
                        type: object
                      podAffinity:
                        description: Scheduling rules based on other pods in the same
                          topology domain, such as a zone.
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: Domains with the greatest sum of weights
                              are preferred.
                            items:
                              properties:
                                podAffinityTerm:
                                  description: A set of pods, and the topology domain
                                    in which pods count as co-located.
                                  properties:
                                    labelSelector:
                                      description: A label query. matchLabels and
                                        matchExpressions are ANDed.
                                      properties:
                                        matchExpressions:
                                          description: List of label selector requirements.
                                            They are ANDed.
                                          items:
                                            properties:
                                              key:
                                                description: Label key that the requirement
                                                  applies to.
                                                maxLength: 317
                                                minLength: 1
                                                type: string
                                              operator:
                                                description: Relationship of the key
                                                  to the values.
                                                enum:
                                                - In
                                                - NotIn
                                                - Exists
                                                - DoesNotExist
                                                type: string
                                              values:
                                                description: Values to compare. Must
                                                  be empty for Exists and DoesNotExist.
                                                items:
                                                  maxLength: 253
                                                  type: string
                                                maxItems: 64
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 16
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 63
                                            pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                                            type: string
                                          description: Labels that a selected object
                                            must have.
                                          maxProperties: 16
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: Label keys whose values on the
                                        incoming pod further restrict labelSelector.
                                      items:
                                        maxLength: 317
                                        type: string
                                      maxItems: 16
                                      type: array
                                    mismatchLabelKeys:
                                      description: Label keys whose values on the
                                        incoming pod further restrict labelSelector.
                                      items:
                                        maxLength: 317
                                        type: string
                                      maxItems: 16
                                      type: array
                                    namespaceSelector:
                                      description: A label query. matchLabels and
                                        matchExpressions are ANDed.
                                      properties:
                                        matchExpressions:
                                          description: List of label selector requirements.
                                            They are ANDed.
                                          items:
                                            properties:
                                              key:
                                                description: Label key that the requirement
                                                  applies to.
                                                maxLength: 317
                                                minLength: 1
                                                type: string
                                              operator:
                                                description: Relationship of the key
                                                  to the values.
                                                enum:
                                                - In
                                                - NotIn
                                                - Exists
                                                - DoesNotExist
                                                type: string
                                              values:
                                                description: Values to compare. Must
                                                  be empty for Exists and DoesNotExist.
                                                items:
                                                  maxLength: 253
                                                  type: string
                                                maxItems: 64
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 16
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 63
                                            pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                                            type: string
                                          description: Labels that a selected object
                                            must have.
                                          maxProperties: 16
                                          type: object
                                      type: object
                                    namespaces:
                                      description: Namespaces of the selected pods.
                                        If this field and namespaceSelector are unset,
                                        the store's namespace is used.
                                      items:
                                        maxLength: 63
                                        type: string
                                      maxItems: 64
                                      type: array
                                    topologyKey:
                                      description: Key of the node label that defines
                                        the topology domain.
                                      maxLength: 317
                                      minLength: 1
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: Weight of the term.
                                  format: int32
                                  maximum: 100
                                  minimum: 1
                                  type: integer
                              required:
                              - weight
                              - podAffinityTerm
                              type: object
                            maxItems: 16
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: Terms that must all be satisfied to schedule
                              a pod.
                            items:
                              description: A set of pods, and the topology domain
                                in which pods count as co-located.
                              properties:
                                labelSelector:
                                  description: A label query. matchLabels and matchExpressions
                                    are ANDed.
                                  properties:
                                    matchExpressions:
                                      description: List of label selector requirements.
                                        They are ANDed.
                                      items:
                                        properties:
                                          key:
                                            description: Label key that the requirement
                                              applies to.
                                            maxLength: 317
                                            minLength: 1
                                            type: string
                                          operator:
                                            description: Relationship of the key to
                                              the values.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            type: string
                                          values:
                                            description: Values to compare. Must be
                                              empty for Exists and DoesNotExist.
                                            items:
                                              maxLength: 253
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 16
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 63
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                                        type: string
                                      description: Labels that a selected object must
                                        have.
                                      maxProperties: 16
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: Label keys whose values on the incoming
                                    pod further restrict labelSelector.
                                  items:
                                    maxLength: 317
                                    type: string
                                  maxItems: 16
                                  type: array
                                mismatchLabelKeys:
                                  description: Label keys whose values on the incoming
                                    pod further restrict labelSelector.
                                  items:
                                    maxLength: 317
                                    type: string
                                  maxItems: 16
                                  type: array
                                namespaceSelector:
                                  description: A label query. matchLabels and matchExpressions
                                    are ANDed.
                                  properties:
                                    matchExpressions:
                                      description: List of label selector requirements.
                                        They are ANDed.
                                      items:
                                        properties:
                                          key:
                                            description: Label key that the requirement
                                              applies to.
                                            maxLength: 317
                                            minLength: 1
                                            type: string
                                          operator:
                                            description: Relationship of the key to
                                              the values.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            type: string
                                          values:
                                            description: Values to compare. Must be
                                              empty for Exists and DoesNotExist.
                                            items:
                                              maxLength: 253
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 16
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 63
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                                        type: string
                                      description: Labels that a selected object must
                                        have.
                                      maxProperties: 16
                                      type: object
                                  type: object
                                namespaces:
                                  description: Namespaces of the selected pods. If
                                    this field and namespaceSelector are unset, the
                                    store's namespace is used.
                                  items:
                                    maxLength: 63
                                    type: string
                                  maxItems: 64
                                  type: array
                                topologyKey:
                                  description: Key of the node label that defines
                                    the topology domain.
                                  maxLength: 317
                                  minLength: 1
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            maxItems: 16
                            type: array
                        type: object
                      podAntiAffinity:
                        description: Scheduling rules based on other pods in the same
                          topology domain, such as a zone.
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: Domains with the greatest sum of weights
                              are preferred.
                            items:
                              properties:
                                podAffinityTerm:
                                  description: A set of pods, and the topology domain
                                    in which pods count as co-located.
                                  properties:
                                    labelSelector:
                                      description: A label query. matchLabels and
                                        matchExpressions are ANDed.
                                      properties:
                                        matchExpressions:
                                          description: List of label selector requirements.
                                            They are ANDed.
                                          items:
                                            properties:
                                              key:
                                                description: Label key that the requirement
                                                  applies to.
                                                maxLength: 317
                                                minLength: 1
                                                type: string
                                              operator:
                                                description: Relationship of the key
                                                  to the values.
                                                enum:
                                                - In
                                                - NotIn
                                                - Exists
                                                - DoesNotExist
                                                type: string
                                              values:
                                                description: Values to compare. Must
                                                  be empty for Exists and DoesNotExist.
                                                items:
                                                  maxLength: 253
                                                  type: string
                                                maxItems: 64
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 16
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 63
                                            pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                                            type: string
                                          description: Labels that a selected object
                                            must have.
                                          maxProperties: 16
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: Label keys whose values on the
                                        incoming pod further restrict labelSelector.
                                      items:
                                        maxLength: 317
                                        type: string
                                      maxItems: 16
                                      type: array
                                    mismatchLabelKeys:
                                      description: Label keys whose values on the
                                        incoming pod further restrict labelSelector.
                                      items:
                                        maxLength: 317
                                        type: string
                                      maxItems: 16
                                      type: array
                                    namespaceSelector:
                                      description: A label query. matchLabels and
                                        matchExpressions are ANDed.
                                      properties:
                                        matchExpressions:
                                          description: List of label selector requirements.
                                            They are ANDed.
                                          items:
                                            properties:
                                              key:
                                                description: Label key that the requirement
                                                  applies to.
                                                maxLength: 317
                                                minLength: 1
                                                type: string
                                              operator:
                                                description: Relationship of the key
                                                  to the values.
                                                enum:
                                                - In
                                                - NotIn
                                                - Exists
                                                - DoesNotExist
                                                type: string
                                              values:
                                                description: Values to compare. Must
                                                  be empty for Exists and DoesNotExist.
                                                items:
                                                  maxLength: 253
                                                  type: string
                                                maxItems: 64
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 16
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 63
                                            pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                                            type: string
                                          description: Labels that a selected object
                                            must have.
                                          maxProperties: 16
                                          type: object
                                      type: object
                                    namespaces:
                                      description: Namespaces of the selected pods.
                                        If this field and namespaceSelector are unset,
                                        the store's namespace is used.
                                      items:
                                        maxLength: 63
                                        type: string
                                      maxItems: 64
                                      type: array
                                    topologyKey:
                                      description: Key of the node label that defines
                                        the topology domain.
                                      maxLength: 317
                                      minLength: 1
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: Weight of the term.
                                  format: int32
                                  maximum: 100
                                  minimum: 1
                                  type: integer
                              required:
                              - weight
                              - podAffinityTerm
                              type: object
                            maxItems: 16
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: Terms that must all be satisfied to schedule
                              a pod.
                            items:
                              description: A set of pods, and the topology domain
                                in which pods count as co-located.
                              properties:
                                labelSelector:
                                  description: A label query. matchLabels and matchExpressions
                                    are ANDed.
                                  properties:
                                    matchExpressions:
                                      description: List of label selector requirements.
                                        They are ANDed.
                                      items:
                                        properties:
                                          key:
                                            description: Label key that the requirement
                                              applies to.
                                            maxLength: 317
                                            minLength: 1
                                            type: string
                                          operator:
                                            description: Relationship of the key to
                                              the values.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            type: string
                                          values:
                                            description: Values to compare. Must be
                                              empty for Exists and DoesNotExist.
                                            items:
                                              maxLength: 253
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 16
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 63
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                                        type: string
                                      description: Labels that a selected object must
                                        have.
                                      maxProperties: 16
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: Label keys whose values on the incoming
                                    pod further restrict labelSelector.
                                  items:
                                    maxLength: 317
                                    type: string
                                  maxItems: 16
                                  type: array
                                mismatchLabelKeys:
                                  description: Label keys whose values on the incoming
                                    pod further restrict labelSelector.
                                  items:
                                    maxLength: 317
                                    type: string
                                  maxItems: 16
                                  type: array
                                namespaceSelector:
                                  description: A label query. matchLabels and matchExpressions
                                    are ANDed.
                                  properties:
                                    matchExpressions:
                                      description: List of label selector requirements.
                                        They are ANDed.
                                      items:
                                        properties:
                                          key:
                                            description: Label key that the requirement
                                              applies to.
                                            maxLength: 317
                                            minLength: 1
                                            type: string
                                          operator:
                                            description: Relationship of the key to
                                              the values.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            type: string
                                          values:
                                            description: Values to compare. Must be
                                              empty for Exists and DoesNotExist.
                                            items:
                                              maxLength: 253
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 16
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 63
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                                        type: string
                                      description: Labels that a selected object must
                                        have.
                                      maxProperties: 16
                                      type: object
                                  type: object
                                namespaces:
                                  description: Namespaces of the selected pods. If
                                    this field and namespaceSelector are unset, the
                                    store's namespace is used.
                                  items:
                                    maxLength: 63
                                    type: string
                                  maxItems: 64
                                  type: array
                                topologyKey:
                                  description: Key of the node label that defines
                                    the topology domain.
                                  maxLength: 317
                                  minLength: 1
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            maxItems: 16
                            type: array
                        type: object
                    type: object
                  annotations:
                    additionalProperties:
                      maxLength: 16384
                      type: string
                    description: Annotations of the pods.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: a key must be a name with an optional DNS subdomain
                        prefix, such as example.com/my-name
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                  automountServiceAccountToken:
                    description: Mount the service account's token. The default is
                      false, because replicas need none.
                    type: boolean
                  containerSecurityContext:
                    description: Security context of the replica's container. Each
                      field replaces the operator's default for it. The defaults are
                      no capabilities, a read-only root file system and no privilege
                      escalation.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  containers:
                    description: Sidecars, which run next to the replica's container.
                      The name replica is reserved.
                    items:
                      properties:
                        name:
                          description: Name of the item. Its other fields are as in
                            a pod.
                          maxLength: 253
                          type: string
                      required:
                      - name
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 16
                    type: array
                    x-kubernetes-validations:
                    - message: the container name replica is reserved for the operator
                      rule: self.all(item, item.name != 'replica')
                  dnsConfig:
                    description: Additions to /etc/resolv.conf of the pods.
                    properties:
                      nameservers:
                        description: IP addresses of name servers.
                        items:
                          anyOf:
                          - format: ipv4
                          - format: ipv6
                          maxLength: 45
                          type: string
                        maxItems: 3
                        type: array
                        x-kubernetes-list-type: atomic
                      options:
                        description: Options of the resolver.
                        items:
                          properties:
                            name:
                              description: Name of the option, such as ndots.
                              maxLength: 253
                              minLength: 1
                              type: string
                            value:
                              description: Value of the option.
                              maxLength: 253
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      searches:
                        description: Search domains.
                        items:
                          maxLength: 254
                          minLength: 1
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                  dnsPolicy:
                    description: DNS policy of the pods. Backups and restores must
                      still resolve the name of the Service.
                    enum:
                    - ClusterFirst
                    - ClusterFirstWithHostNet
                    - Default
                    - None
                    maxLength: 32
                    type: string
                  env:
                    description: Additional environment variables of the replica's
                      container. POD_IP and SLKV_REPLICA_* are reserved, except for
                      the settings ETCD_PROGRESS_SECONDS, HISTORY_BYTES, KAFKA_CLIENT_ID,
                      LOG_LEVEL, MAX_CONNECTIONS, READ_TIMEOUT_SECONDS, WRITE_TIMEOUT_SECONDS
                      and ZONE.
                    items:
                      properties:
                        name:
                          description: Name of the item. Its other fields are as in
                            a pod.
                          maxLength: 253
                          type: string
                      required:
                      - name
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                    x-kubernetes-validations:
                    - message: POD_IP and SLKV_REPLICA_* are reserved for the operator,
                        except ETCD_PROGRESS_SECONDS, HISTORY_BYTES, KAFKA_CLIENT_ID,
                        LOG_LEVEL, MAX_CONNECTIONS, READ_TIMEOUT_SECONDS, WRITE_TIMEOUT_SECONDS
                        and ZONE
                      rule: self.all(item, item.name != 'POD_IP' && (!item.name.startsWith('SLKV_REPLICA_')
                        || item.name.matches('^SLKV_REPLICA_(ETCD_PROGRESS_SECONDS|HISTORY_BYTES|KAFKA_CLIENT_ID|LOG_LEVEL|MAX_CONNECTIONS|(READ|WRITE)_TIMEOUT_SECONDS|ZONE)$')))
                  hostAliases:
                    description: Additions to /etc/hosts of the pods.
                    items:
                      properties:
                        hostnames:
                          description: Names of this address.
                          items:
                            maxLength: 253
                            minLength: 1
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                        ip:
                          anyOf:
                          - format: ipv4
                          - format: ipv6
                          description: IP address.
                          maxLength: 45
                          type: string
                      required:
                      - ip
                      - hostnames
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - ip
                    x-kubernetes-list-type: map
                  hostUsers:
                    description: With false, each pod has its own user namespace.
                      The nodes must support this. Before Kubernetes 1.33, it needs
                      the feature gate UserNamespacesSupport.
                    type: boolean
                  imagePullSecrets:
                    description: Secrets in the same namespace for pulling the images.
                    items:
                      properties:
                        name:
                          description: The Secret's name.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 16
                    type: array
                  initContainers:
                    description: Init containers of the pods.
                    items:
                      properties:
                        name:
                          description: Name of the item. Its other fields are as in
                            a pod.
                          maxLength: 253
                          type: string
                      required:
                      - name
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 16
                    type: array
                    x-kubernetes-validations:
                    - message: the container name replica is reserved for the operator
                      rule: self.all(item, item.name != 'replica')
                  labels:
                    additionalProperties:
                      maxLength: 63
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      type: string
                    description: Additional labels of the pods. The labels that the
                      operator sets are not allowed.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: podTemplate.labels may not set app.kubernetes.io/name,
                        instance, component, managed-by or sharedlog.dev/*, because
                        the operator selects pods by these labels
                      rule: self.all(key, !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/instance',
                        'app.kubernetes.io/component', 'app.kubernetes.io/managed-by'])
                        && !key.startsWith('sharedlog.dev/'))
                    - message: a key must be a name with an optional DNS subdomain
                        prefix, such as example.com/my-name
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                  nodeSelector:
                    additionalProperties:
                      maxLength: 63
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      type: string
                    description: Labels that a node must have to run a replica.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: a key must be a name with an optional DNS subdomain
                        prefix, such as example.com/my-name
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                  priorityClassName:
                    description: The pods' PriorityClass.
                    maxLength: 253
                    type: string
                  runtimeClassName:
                    description: RuntimeClass of the pods.
                    maxLength: 253
                    type: string
                  schedulerName:
                    description: Scheduler of the pods.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  securityContext:
                    description: Security context of the pods. Each field replaces
                      the operator's default for it. The defaults are runAsNonRoot
                      and the RuntimeDefault seccomp profile. No user id is set, so
                      OpenShift can assign one.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  serviceAccountName:
                    description: Service account of the pods. Defaults to "default".
                      With a Kafka login without a password, it is the store's identity,
                      and must have the annotation sharedlog.dev/kafka-audiences.
                    maxLength: 253
                    type: string
                  tolerations:
                    description: Tolerations of the pods.
                    items:
                      properties:
                        effect:
                          description: Taint effect to match. If unset, all effects
                            match.
                          enum:
                          - NoSchedule
                          - PreferNoSchedule
                          - NoExecute
                          type: string
                        key:
                          description: Taint key to match. If unset, operator must
                            be Exists, and all keys match.
                          maxLength: 317
                          minLength: 1
                          type: string
                        operator:
                          description: Relationship of the key to the value. Defaults
                            to Equal.
                          enum:
                          - Equal
                          - Exists
                          type: string
                        tolerationSeconds:
                          description: Time for which a NoExecute taint is tolerated.
                            If unset, there is no limit.
                          format: int64
                          type: integer
                        value:
                          description: Taint value to match.
                          maxLength: 63
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: a toleration without a key needs operator Exists
                        rule: (has(self.operator) && self.operator == 'Exists') ||
                          has(self.key)
                      - message: a toleration with operator Exists takes no value
                        rule: '!has(self.operator) || self.operator != ''Exists''
                          || !has(self.value) || self.value == '''''
                      - message: tolerationSeconds needs effect NoExecute
                        rule: '!has(self.tolerationSeconds) || (has(self.effect) &&
                          self.effect == ''NoExecute'')'
                    maxItems: 64
                    type: array
                  topologySpreadConstraints:
                    description: Constraints that spread the replicas across topology
                      domains. They replace the default, a best-effort spread across
                      zones and nodes. An empty list disables the default. A constraint
                      without a labelSelector selects the pods of this store.
                    items:
                      properties:
                        labelSelector:
                          description: A label query. matchLabels and matchExpressions
                            are ANDed.
                          properties:
                            matchExpressions:
                              description: List of label selector requirements. They
                                are ANDed.
                              items:
                                properties:
                                  key:
                                    description: Label key that the requirement applies
                                      to.
                                    maxLength: 317
                                    minLength: 1
                                    type: string
                                  operator:
                                    description: Relationship of the key to the values.
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: Values to compare. Must be empty
                                      for Exists and DoesNotExist.
                                    items:
                                      maxLength: 253
                                      type: string
                                    maxItems: 64
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 16
                              type: array
                            matchLabels:
                              additionalProperties:
                                maxLength: 63
                                pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                                type: string
                              description: Labels that a selected object must have.
                              maxProperties: 16
                              type: object
                          type: object
                        matchLabelKeys:
                          description: Label keys whose values on the incoming pod
                            further restrict labelSelector.
                          items:
                            maxLength: 317
                            type: string
                          maxItems: 16
                          type: array
                        maxSkew:
                          description: Maximum difference in the number of matching
                            pods between two domains.
                          format: int32
                          minimum: 1
                          type: integer
                        minDomains:
                          description: Minimum number of eligible domains. With fewer
                            domains, the global minimum is 0.
                          format: int32
                          minimum: 1
                          type: integer
                        nodeAffinityPolicy:
                          description: Treatment of ineligible nodes when the skew
                            is calculated. Honor excludes them, and Ignore includes
                            them.
                          enum:
                          - Honor
                          - Ignore
                          type: string
                        nodeTaintsPolicy:
                          description: Treatment of ineligible nodes when the skew
                            is calculated. Honor excludes them, and Ignore includes
                            them.
                          enum:
                          - Honor
                          - Ignore
                          type: string
                        topologyKey:
                          description: Key of the node label that defines the topology
                            domain.
                          maxLength: 317
                          minLength: 1
                          type: string
                        whenUnsatisfiable:
                          description: Action for a pod that violates the constraint.
                            DoNotSchedule leaves it pending. ScheduleAnyway prefers
                            nodes that reduce the skew.
                          enum:
                          - DoNotSchedule
                          - ScheduleAnyway
                          type: string
                      required:
                      - maxSkew
                      - topologyKey
                      - whenUnsatisfiable
                      type: object
                    maxItems: 16
                    type: array
                  volumeMounts:
                    description: Additional mounts of the replica's container. The
                      path /etc/sharedlogkv is reserved.
                    items:
                      properties:
                        mountPath:
                          description: Path in the container. The other fields are
                            as in a pod.
                          maxLength: 1024
                          type: string
                      required:
                      - mountPath
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                    x-kubernetes-validations:
                    - message: the path /etc/sharedlogkv is reserved for the operator
                      rule: self.all(item, !(item.mountPath + '/').startsWith('/etc/sharedlogkv/'))
                  volumes:
                    description: Additional volumes of the pods. The names replica,
                      tls, client-ca and kafka are reserved.
                    items:
                      properties:
                        name:
                          description: Name of the item. Its other fields are as in
                            a pod.
                          maxLength: 253
                          type: string
                      required:
                      - name
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                    x-kubernetes-validations:
                    - message: the volume names replica, tls, client-ca and kafka
                        are reserved for the operator
                      rule: self.all(item, !(item.name in ['replica', 'tls', 'client-ca',
                        'kafka']))
                type: object
                x-kubernetes-validations:
                - message: podTemplate.dnsPolicy None needs dnsConfig.nameservers
                  rule: '!has(self.dnsPolicy) || self.dnsPolicy != ''None'' || has(self.dnsConfig)
                    && has(self.dnsConfig.nameservers) && size(self.dnsConfig.nameservers)
                    > 0'
              reads:
                default:
                  defaultConsistency: Eventual
                  maxLagSeconds: 1
                  shedAtLagSeconds: 30
                description: Defaults and limits of reads.
                properties:
                  defaultConsistency:
                    default: Eventual
                    description: Consistency level of reads that do not specify a
                      level. "Eventual" includes the writes that the replica has read
                      from the topic. "Bounded" includes all writes acknowledged more
                      than maxLagSeconds ago. "Linearizable" includes all writes acknowledged
                      before the read began. "Session" is a deprecated name of "Eventual".
                    enum:
                    - Eventual
                    - Bounded
                    - Linearizable
                    - Session
                    - eventual
                    - bounded
                    - linearizable
                    - session
                    - EVENTUAL
                    - BOUNDED
                    - LINEARIZABLE
                    - SESSION
                    maxLength: 16
                    type: string
                  maxLagMs:
                    description: 'Deprecated: use reads.maxLagSeconds. This field
                      is the same limit in milliseconds. It applies while reads.maxLagSeconds
                      has its default.'
                    format: int32
                    maximum: 3600000
                    minimum: 1
                    type: integer
                  maxLagSeconds:
                    default: 1
                    description: Maximum lag of a Bounded read that does not specify
                      `max_lag_ms`.
                    maximum: 3600
                    minimum: 0.001
                    not:
                      maxLength: 0
                      maximum: 0
                      minLength: 1
                    pattern: (?i)^(1h|3600s?|([12]?[0-9]{1,3}|3[0-5][0-9]{2})([.][0-9]{1,6})?s?|[0-9]{1,6}ms|(?-i:60m|[1-5]?[0-9]([.][0-9]{1,6}m|m([1-5]?[0-9]s)?)))$
                    x-kubernetes-preserve-unknown-fields: true
                  shedAtLagSeconds:
                    default: 30
                    description: Maximum lag that read load may cause. A replica starts
                      to refuse some reads (503) at a quarter of this lag. 0 disables
                      load shedding.
                    maxLength: 32
                    maximum: 3600
                    minimum: 0
                    pattern: (?i)^([0-9]{1,9}|([0-9]{1,7}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: shedAtLagSeconds must be from 0s to 3600s
                      rule: type(self) == int || duration(self.lowerAscii() + '.0s')
                        <= duration('3600s')
                type: object
              replicas:
                default: 3
                description: Desired number of replicas. Each replica holds all data.
                  With autoscaling.mode BuiltIn, this is the initial number, and a
                  change counts only while scaling is paused.
                format: int32
                maximum: 100
                minimum: 1
                type: integer
              resources:
                default:
                  requests:
                    cpu: 100m
                    memory: 256Mi
                description: Compute resources of each replica. All keys and values
                  must fit into its memory. A replica uses at most about one CPU.
                properties:
                  limits:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      maxLength: 64
                      minimum: 0
                      pattern: ^\+?([0-9]+|[0-9]+\.[0-9]*|\.[0-9]+)(([KMGTPE]i)|[numkMGTPE]|([eE][-+]?[0-9]+))?$
                      x-kubernetes-int-or-string: true
                    description: Quantities by resource name, such as cpu or memory.
                    maxProperties: 12
                    type: object
                  requests:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      maxLength: 64
                      minimum: 0
                      pattern: ^\+?([0-9]+|[0-9]+\.[0-9]*|\.[0-9]+)(([KMGTPE]i)|[numkMGTPE]|([eE][-+]?[0-9]+))?$
                      x-kubernetes-int-or-string: true
                    description: Quantities by resource name, such as cpu or memory.
                    maxProperties: 12
                    type: object
                type: object
                x-kubernetes-validations:
                - message: resources.requests may not exceed resources.limits
                  rule: '!has(self.requests) || !has(self.limits) || self.requests.all(key,
                    !(key in self.limits) || quantity(string(self.requests[key])).compareTo(quantity(string(self.limits[key])))
                    <= 0)'
              rollout:
                description: Replacement of the replicas after a change of the spec
                  or an upgrade.
                properties:
                  maxSurge:
                    default: 1
                    description: Number or percentage of additional pods during a
                      rollout. Use 0 if no node or no quota has room for another pod.
                    maxLength: 4
                    maximum: 100
                    minimum: 0
                    pattern: ^(100|[1-9]?[0-9])%$
                    x-kubernetes-int-or-string: true
                  maxUnavailable:
                    default: 0
                    description: Number or percentage of replicas that may stop before
                      their successors are ready. If it covers all replicas, each
                      rollout is an outage. Above 0, a rollout starts only while the
                      topic is usable.
                    maxLength: 4
                    maximum: 100
                    minimum: 0
                    pattern: ^(100|[1-9]?[0-9])%$
                    x-kubernetes-int-or-string: true
                  progressDeadlineSeconds:
                    description: Time without progress after which the store is Stalled.
                      The default is 600. A replica that loads its data makes progress.
                    maxLength: 32
                    maximum: 86400
                    minimum: 10
                    pattern: (?i)^([0-9]{1,9}|([0-9]{1,7}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: progressDeadlineSeconds must be from 10s to 86400s
                      rule: type(self) == int || duration(self.lowerAscii() + '.0s')
                        >= duration('10s') && duration(self.lowerAscii() + '.0s')
                        <= duration('86400s')
                type: object
                x-kubernetes-validations:
                - message: rollout.maxSurge 0 needs a rollout.maxUnavailable above
                    0, or no pod could be replaced
                  rule: '!(string(self.maxSurge) in [''0'', ''0%''] && string(self.maxUnavailable)
                    in [''0'', ''0%''])'
              service:
                default:
                  type: ClusterIP
                description: The Service through which clients reach the store.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the Service.
                    maxProperties: 64
                    type: object
                  externalTrafficPolicy:
                    description: Local keeps the addresses of external clients, and
                      uses only nodes with a replica. If unset, it is Cluster.
                    enum:
                    - Cluster
                    - Local
                    - cluster
                    - local
                    - CLUSTER
                    - LOCAL
                    maxLength: 16
                    type: string
                  ipFamilies:
                    description: IP families of the Service. To change the first family,
                      also delete the Service; the operator creates it again.
                    items:
                      enum:
                      - IPv4
                      - IPv6
                      - ipv4
                      - ipv6
                      - IPV4
                      - IPV6
                      maxLength: 4
                      type: string
                    maxItems: 2
                    type: array
                    x-kubernetes-list-type: atomic
                    x-kubernetes-validations:
                    - message: service.ipFamilies may not repeat a family
                      rule: size(self) < 2 || self[0].lowerAscii() != self[1].lowerAscii()
                  ipFamilyPolicy:
                    description: Gives the Service addresses of one IP family or of
                      both. If unset, it is SingleStack.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    - singleStack
                    - preferDualStack
                    - requireDualStack
                    - singlestack
                    - preferdualstack
                    - requiredualstack
                    - SINGLESTACK
                    - PREFERDUALSTACK
                    - REQUIREDUALSTACK
                    maxLength: 16
                    type: string
                  loadBalancerClass:
                    description: Class of the load balancer implementation. To change
                      it, also delete the Service; the operator creates it again.
                    maxLength: 317
                    minLength: 1
                    type: string
                  loadBalancerSourceRanges:
                    description: Networks that may reach the load balancer, such as
                      10.0.0.0/8. By default, all may.
                    items:
                      format: cidr
                      maxLength: 49
                      type: string
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: atomic
                  moveClients:
                    description: Unless this is false, a replica that is much busier
                      than others ends some connections gracefully, so that their
                      clients move. This does not depend on autoscaling.mode.
                    type: boolean
                  trafficDistribution:
                    description: PreferSameZone and its older name PreferClose send
                      clients to replicas in their own zone, if there are any. None
                      uses all replicas. If unset, it is PreferClose, but the built-in
                      autoscaler switches to None while the clients of one zone need
                      help. Before Kubernetes 1.31, PreferClose is ignored, and PreferSameZone
                      is refused.
                    enum:
                    - PreferSameZone
                    - PreferClose
                    - None
                    - preferClose
                    - none
                    - preferclose
                    - PREFERCLOSE
                    - NONE
                    maxLength: 16
                    type: string
                  type:
                    default: ClusterIP
                    description: Type of the Service.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    - clusterIP
                    - nodePort
                    - loadBalancer
                    - clusterip
                    - nodeport
                    - loadbalancer
                    - CLUSTERIP
                    - NODEPORT
                    - LOADBALANCER
                    maxLength: 16
                    type: string
                type: object
                x-kubernetes-validations:
                - message: service.loadBalancerClass needs the type LoadBalancer
                  rule: '!has(self.loadBalancerClass) || self.type.lowerAscii() ==
                    ''loadbalancer'''
                - message: service.loadBalancerSourceRanges needs the type LoadBalancer
                  rule: '!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges)
                    == 0 || self.type.lowerAscii() == ''loadbalancer'''
                - message: service.externalTrafficPolicy needs the type NodePort or
                    LoadBalancer
                  rule: '!has(self.externalTrafficPolicy) || self.type.lowerAscii()
                    != ''clusterip'''
                - message: two service.ipFamilies need the ipFamilyPolicy PreferDualStack
                    or RequireDualStack
                  rule: '!has(self.ipFamilies) || size(self.ipFamilies) < 2 || has(self.ipFamilyPolicy)
                    && self.ipFamilyPolicy.lowerAscii() != ''singlestack'''
              startFrom:
                description: Source of a new replica's data. With "Peer", it copies
                  the data of a running replica and checks it against the topic, or
                  else loads a snapshot from the topic. If this fails, or with "Log",
                  it reads the whole topic. The default is Peer with writeMode Leader,
                  and otherwise Log. A change restarts the replicas one by one.
                enum:
                - Peer
                - Log
                - peer
                - log
                - PEER
                - LOG
                maxLength: 8
                type: string
              suspend:
                default: false
                description: If true, stops all replicas and keeps the topic. Set
                  it to false to resume the store.
                type: boolean
              tls:
                default:
                  caOverlapSeconds: 86400
                  mode: Enabled
                description: TLS on the data port and the etcd port. The other ports
                  always have TLS, with the operator's certificate.
                properties:
                  caOverlapSeconds:
                    default: 86400
                    description: Time for clients to load a new CA of the store, before
                      the replicas use it. The old CA then stays in ca.crt for the
                      same time.
                    maxLength: 32
                    maximum: 2419200
                    minimum: 10
                    pattern: (?i)^([0-9]{1,9}|([0-9]{1,7}([.][0-9]{1,6})?(ms|s|(?-i:m)|h)){1,4})$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: caOverlapSeconds must be from 10s to 2419200s
                      rule: type(self) == int || duration(self.lowerAscii() + '.0s')
                        >= duration('10s') && duration(self.lowerAscii() + '.0s')
                        <= duration('2419200s')
                  clientCASecretRef:
                    description: Secret with the CAs that sign client certificates.
                      If unset, none is accepted.
                    properties:
                      key:
                        default: ca.crt
                        description: Key in the Secret that contains the PEM-encoded
                          CA certificates.
                        maxLength: 253
                        pattern: ^[-._a-zA-Z0-9]+$
                        type: string
                      name:
                        description: Name of a Secret in the namespace of this resource.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                    required:
                    - name
                    type: object
                  dnsNames:
                    description: Names for the operator's certificate, in addition
                      to the Service's, localhost and 127.0.0.1. After the event CAAdded,
                      a change of these names waits until the replicas use the new
                      CA.
                    items:
                      maxLength: 253
                      pattern: ^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                      type: string
                    maxItems: 32
                    type: array
                  mode:
                    default: Enabled
                    description: '"Enabled" serves HTTPS on port 443 of the Service.
                      "Disabled" serves HTTP on port 80, and does not protect tokens.'
                    enum:
                    - Enabled
                    - Disabled
                    - enabled
                    - disabled
                    - ENABLED
                    - DISABLED
                    maxLength: 16
                    type: string
                  secretRef:
                    description: Secret of the type kubernetes.io/tls with the data
                      port's certificate. If unset, the operator issues and renews
                      a certificate. If the certificate has the name NAME.NAMESPACE.svc,
                      ca.crt must have its root CA. Otherwise the operator's certificate
                      serves this name.
                    properties:
                      name:
                        description: Name of a Secret in the namespace of this resource.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                    required:
                    - name
                    type: object
                type: object
                x-kubernetes-validations:
                - message: secretRef, dnsNames and clientCASecretRef need the mode
                    Enabled
                  rule: self.mode.lowerAscii() == 'enabled' || !(has(self.secretRef)
                    || has(self.dnsNames) || has(self.clientCASecretRef))
                - message: dnsNames has no effect with secretRef; put the names into
                    that certificate
                  rule: '!has(self.secretRef) || !has(self.dnsNames)'
              topic:
                default:
                  adoptionPolicy: IfCompatible
                  allowDataLoss: false
                  driftPolicy: Enforce
                  minInSyncReplicas: 2
                  reclaimPolicy: Retain
                  replicationFactor: 3
                description: The Kafka topic that holds the data. It has one partition
                  and is compacted.
                properties:
                  adoptionPolicy:
                    default: IfCompatible
                    description: Policy for a topic that already exists. "Never" refuses
                      the topic. "IfCompatible" adopts it if its settings satisfy
                      this spec. "Always" adopts any topic with one partition and
                      corrects its settings, if driftPolicy allows it. A change of
                      cleanup.policy also requires allowDataLoss. Ignored with writeMode
                      ReadOnly.
                    enum:
                    - Never
                    - IfCompatible
                    - Always
                    - never
                    - ifCompatible
                    - always
                    - ifcompatible
                    - NEVER
                    - IFCOMPATIBLE
                    - ALWAYS
                    maxLength: 16
                    type: string
                  allowDataLoss:
                    default: false
                    description: Allows steps that can lose data. These are reclaimPolicy
                      Delete, the annotation sharedlog.dev/accept-topic-loss, the
                      take-over of a replaced topic, a rescue from replicas that may
                      lack data, and a change of cleanup.policy on an adopted topic.
                      Compaction deletes records without a key and all but the newest
                      record of each key.
                    type: boolean
                  config:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: 'Additional Kafka settings of the topic, which override
                      the operator''s defaults. Later changes on the topic are handled
                      according to driftPolicy. Ignored with writeMode ReadOnly. Not
                      allowed, because the operator sets them: cleanup.policy, message.timestamp.type,
                      min.insync.replicas and unclean.leader.election.enable.'
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: topic.config keys must be names of Kafka topic settings,
                        such as segment.ms
                      rule: self.all(key, key.matches('^[a-z][a-z0-9.]{0,127}$'))
                    - message: topic.config may not set cleanup.policy, which is always
                        "compact"
                      rule: self.all(key, key != 'cleanup.policy')
                    - message: topic.config may not set min.insync.replicas; use topic.minInSyncReplicas
                      rule: self.all(key, key != 'min.insync.replicas')
                    - message: topic.config may not set message.timestamp.type, which
                        is always "LogAppendTime"
                      rule: self.all(key, key != 'message.timestamp.type')
                    - message: topic.config may not set unclean.leader.election.enable,
                        which is always "false", because an unclean election loses
                        acknowledged writes
                      rule: self.all(key, key != 'unclean.leader.election.enable')
                  declaredConfig:
                    additionalProperties:
                      maxLength: 19
                      type: string
                    description: Values of settings that Kafka does not report, as
                      its provider confirms them, such as min.insync.replicas. The
                      store's guarantees then rest on these values. They are never
                      sent to Kafka, and a reported value always wins. A change replaces
                      the replicas.
                    maxProperties: 7
                    type: object
                    x-kubernetes-validations:
                    - message: topic.declaredConfig can have only cleanup.policy,
                        message.timestamp.type, min.compaction.lag.ms, min.insync.replicas,
                        unclean.leader.election.enable, max.message.bytes and delete.retention.ms;
                        to set a value on the topic, use topic.config
                      rule: self.all(key, key in ['cleanup.policy', 'message.timestamp.type',
                        'min.compaction.lag.ms', 'min.insync.replicas', 'unclean.leader.election.enable',
                        'max.message.bytes', 'delete.retention.ms'])
                    - message: topic.declaredConfig needs "compact" for cleanup.policy,
                        "LogAppendTime" or "CreateTime" for message.timestamp.type,
                        "false" or "true" for unclean.leader.election.enable, and
                        whole numbers for the other settings
                      rule: 'self.all(key, self[key].matches(key == ''cleanup.policy''
                        ? ''^(?i)compact$'' : key == ''message.timestamp.type'' ?
                        ''^(?i)(LogAppendTime|CreateTime)$'' : key == ''unclean.leader.election.enable''
                        ? ''^(?i)(false|true)$'' : ''^[0-9]+$''))'
                  driftPolicy:
                    default: Enforce
                    description: Policy for topic settings that differ from this spec.
                      "Enforce" corrects the topic. "Warn" only reports the difference.
                      On an adopted topic, a change of cleanup.policy also requires
                      allowDataLoss. Only the settings in this spec and the settings
                      that every store requires are corrected.
                    enum:
                    - Enforce
                    - Warn
                    - enforce
                    - warn
                    - ENFORCE
                    - WARN
                    maxLength: 16
                    type: string
                  minInSyncReplicas:
                    default: 2
                    description: Minimum number of brokers that must have a write
                      before it is acknowledged (min.insync.replicas). The operator
                      raises a lower value on the topic, up to the topic's replication
                      factor. It never lowers the value. Must not exceed replicationFactor.
                    format: int32
                    maximum: 32
                    minimum: 1
                    type: integer
                  moveFrom:
                    description: Id of the topic to leave, from status.topic.id. The
                      store then moves to the topic, the Kafka and the encryption
                      of this spec, or rescues its data after a loss. Another id moves
                      nothing, so the field may stay. A new resource with this field
                      starts empty only with allowDataLoss.
                    maxLength: 64
                    type: string
                  name:
                    description: Name of the topic. Defaults to "<namespace>.<name>"
                      of this resource. A change needs moveFrom. Must begin with "<namespace>.",
                      unless the operator's settings allow other prefixes.
                    maxLength: 249
                    minLength: 1
                    pattern: ^[a-zA-Z0-9._-]+$
                    type: string
                    x-kubernetes-validations:
                    - message: topic.name may not be "." or ".."
                      rule: self != '.' && self != '..'
                  onLoss:
                    description: Policy for a topic that Kafka has lost. With "Rescue",
                      the operator copies the replicas' data into a new topic of the
                      same name, if no write can be missing. The default is "Wait".
                    enum:
                    - Wait
                    - Rescue
                    type: string
                  reclaimPolicy:
                    default: Retain
                    description: Policy for the topic and its data when this resource
                      is deleted. "Retain" keeps the topic. "Delete" requires allowDataLoss.
                      It deletes the topic if the operator created it for this store,
                      no other store uses it, and a running replica confirms that
                      this store owns it.
                    enum:
                    - Retain
                    - Delete
                    - retain
                    - delete
                    - RETAIN
                    - DELETE
                    maxLength: 16
                    type: string
                  replicationFactor:
                    default: 3
                    description: Number of brokers that store a copy of a newly created
                      topic. An existing topic must have at least this replication
                      factor.
                    format: int32
                    maximum: 32
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: topic.minInSyncReplicas may not exceed topic.replicationFactor,
                    which is the number of copies
                  rule: self.minInSyncReplicas <= self.replicationFactor
                - message: topic.reclaimPolicy Delete needs topic.allowDataLoss true,
                    because deleting the resource then deletes the data
                  rule: self.reclaimPolicy.lowerAscii() != 'delete' || self.allowDataLoss
              writeMode:
                default: Leader
                description: Selects which replicas write to the topic. With "Leader",
                  replicas forward all writes to an elected leader, and conditional
                  writes are supported. With "Leaderless", every replica appends unconditional
                  writes, and the last write of a key wins. With "ReadOnly", the replicas
                  serve an existing topic that another application writes. Cannot
                  be changed from ReadOnly. ReadOnly excludes topic.reclaimPolicy
                  Delete.
                enum:
                - Leader
                - Leaderless
                - ReadOnly
                - leader
                - leaderless
                - readOnly
                - readonly
                - LEADER
                - LEADERLESS
                - READONLY
                maxLength: 16
                type: string
            required:
            - kafka
            type: object
            x-kubernetes-validations:
            - message: writeMode cannot be changed from ReadOnly, because the topic
                belongs to another application; delete this SharedLogKV and create
                it with the new mode
              rule: oldSelf.writeMode.lowerAscii() != 'readonly' || self.writeMode.lowerAscii()
                == 'readonly'
            - message: topic.reclaimPolicy must be Retain with writeMode ReadOnly,
                because the topic belongs to another application
              rule: self.writeMode.lowerAscii() != 'readonly' || self.topic.reclaimPolicy.lowerAscii()
                != 'delete'
            - message: commonNames needs tls.clientCASecretRef, the CA that signs
                the client certificates
              rule: has(self.tls.clientCASecretRef) || !has(self.access.users) ||
                self.access.users.all(user, !has(user.commonNames))
            - message: etcd.enabled needs writeMode Leader, because etcd's transactions
                and leases need a leader
              rule: '!has(self.etcd) || !self.etcd.enabled || self.writeMode.lowerAscii()
                == ''leader'''
            - message: etcd.userManagement needs access.mode Authenticated, because
                an open store gives every client all keys
              rule: '!has(self.etcd) || !has(self.etcd.userManagement) || !self.etcd.userManagement
                || self.access.mode.lowerAscii() != ''open'''
            - message: access.defaultQuotaBytes applies only to roles from etcd's
                API; set etcd.userManagement, or name the prefixes in access.quotas
              rule: '!has(self.access.defaultQuotaBytes) || has(self.etcd) && has(self.etcd.userManagement)
                && self.etcd.userManagement'
            - message: startFrom Peer needs writeMode Leader, because only a leader
                writes the digest that checks a copy
              rule: '!has(self.startFrom) || self.startFrom.lowerAscii() == ''log''
                || self.writeMode.lowerAscii() == ''leader'''
            - message: bootstrap needs writeMode Leader, because only a leader can
                restore versions and leases
              rule: '!has(self.bootstrap) || self.writeMode.lowerAscii() == ''leader'''
            - message: history.retentionSeconds has no effect with writeMode ReadOnly,
                because the operator never changes the topic; set min.compaction.lag.ms
                on the topic
              rule: '!has(self.history) || !has(self.history.retentionSeconds) ||
                self.writeMode.lowerAscii() != ''readonly'''
            - message: history.retentionSeconds sets min.compaction.lag.ms; remove
                this setting from topic.config
              rule: '!has(self.history) || !has(self.history.retentionSeconds) ||
                !has(self.topic.config) || !(''min.compaction.lag.ms'' in self.topic.config)'
            - message: a Kafka login without a password needs podTemplate.serviceAccountName,
                because the store logs in as this service account
              rule: '!has(self.kafka.sasl) || self.kafka.sasl.mechanism.lowerAscii()
                != ''oauthbearer'' || has(self.kafka.sasl.oauth) && !has(self.kafka.sasl.oauth.clientAssertion)
                || has(self.podTemplate) && has(self.podTemplate.serviceAccountName)
                && self.podTemplate.serviceAccountName != '''''
          status:
            default:
              observedGeneration: -1
            description: Most recently observed state of the store. Populated by the
              operator. Read-only.
            properties:
              backup:
                description: State of the scheduled backups. Unset without spec.backup.
                properties:
                  dueTime:
                    description: First scheduled time after the last good backup.
                    format: date-time
                    type: string
                  lastFailure:
                    description: The last failure. Unset if a good backup has followed
                      it.
                    properties:
                      job:
                        description: Name of the Job, which may be gone.
                        type: string
                      message:
                        description: The cause.
                        type: string
                      time:
                        description: Time at which the Job ended, or was created if
                          it can't start.
                        format: date-time
                        type: string
                    required:
                    - job
                    - time
                    - message
                    type: object
                  lastSuccess:
                    description: The last good backup. It has only job and completionTime
                      if the Job's pod was deleted before the operator read it.
                    properties:
                      completionTime:
                        description: Time at which the backup ended.
                        format: date-time
                        type: string
                      destinationDigest:
                        description: Digest of the destination's URL, endpoint and
                          region.
                        type: string
                      job:
                        description: Name of the Job, which may be gone.
                        type: string
                      keys:
                        description: Number of keys.
                        format: int64
                        type: integer
                      location:
                        description: URL of the backup.
                        type: string
                      revision:
                        description: The revision whose data the backup has.
                        format: int64
                        type: integer
                      sizeBytes:
                        description: Size of the compressed backup.
                        format: int64
                        type: integer
                      time:
                        description: The moment whose data the backup has.
                        format: date-time
                        type: string
                      warnings:
                        description: Problems that did not prevent the backup, such
                          as a retention that deleted nothing.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                    required:
                    - job
                    - completionTime
                    type: object
                  since:
                    description: Earlier Jobs have backed up a former store, and do
                      not count.
                    format: date-time
                    type: string
                  storeId:
                    description: The store that these fields describe.
                    type: string
                  topicId:
                    description: The topic that these fields describe.
                    type: string
                type: object
              conditions:
                description: Available says whether clients can read and write. Ready
                  says whether the store is as specified. The other conditions have
                  details. The operator keeps conditions that other programs add.
                items:
                  properties:
                    lastTransitionTime:
                      description: Last time that the status of the condition changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable description of the cause and the
                        remedy.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation of the spec that this condition
                        describes.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status, in CamelCase.
                      maxLength: 1024
                      type: string
                    status:
                      description: True, False, or Unknown if the operator could not
                        observe it.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Type of the condition.
                      maxLength: 316
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              decrypted:
                description: True if a move or a restore has put encrypted data into
                  the plain topic.
                type: boolean
              encryption:
                description: The encryption that is in force. Unset for a plain topic.
                properties:
                  key:
                    description: Entry with which new pods encrypt.
                    type: string
                  neededKeys:
                    description: The keys without which the topic can't be read. Unset
                      until a replica has read them.
                    items:
                      properties:
                        id:
                          description: Id that follows from the key's bytes. It is
                            no secret.
                          type: string
                        name:
                          description: Name that the key had at its first use.
                          type: string
                      required:
                      - name
                      - id
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  secretName:
                    description: Secret that new pods mount.
                    type: string
                required:
                - secretName
                - key
                type: object
              endpoint:
                description: URL of the store inside the cluster.
                type: string
              etcdEndpoint:
                description: URL of etcd's API inside the cluster. Unset without etcd.enabled.
                type: string
              lagSeconds:
                description: Approximate lag of the slowest ready replica. A lag below
                  5 seconds is reported as 0. The value changes only when it is wrong
                  by half. The metric slkv_replica_lag_seconds is exact.
                format: int64
                type: integer
              leader:
                description: The leader, as last reported by the replicas. Unset if
                  there is no leader.
                properties:
                  name:
                    description: Name of the leader's pod.
                    type: string
                  term:
                    description: Term of the leader. It increases with each election.
                    format: int64
                    type: integer
                required:
                - name
                - term
                type: object
              memory:
                description: The memory of new replicas, while autoscaling.maxMemory
                  has raised it above spec.resources.
                properties:
                  limit:
                    description: The memory limit.
                    type: string
                  request:
                    description: The memory request.
                    type: string
                type: object
              move:
                description: The latest move to another topic.
                properties:
                  automaticRescueTimes:
                    description: The times of the automatic rescues within the last
                      day.
                    items:
                      format: date-time
                      type: string
                    type: array
                  bootstrapServers:
                    description: Kafka of the new topic.
                    type: string
                  contentHash:
                    description: Hash of the verified copy.
                    type: string
                  copiedKeys:
                    description: Number of copied keys.
                    format: int64
                    type: integer
                  encryptionKey:
                    description: Name of the key with which it was begun.
                    type: string
                  failedGeneration:
                    description: Generation of the spec at the last failure. A new
                      one is tried at once.
                    format: int64
                    type: integer
                  failures:
                    description: Number of failed copies. Each lengthens the pause
                      before the next one.
                    format: int32
                    type: integer
                  fromTopicId:
                    description: Id of the old topic.
                    type: string
                  keys:
                    description: Number of keys to copy.
                    format: int64
                    type: integer
                  problem:
                    description: The reason why the move does not go on.
                    type: string
                  step:
                    description: The writes are stopped from "Copying" until "Replacing".
                      From "Switched" on, nothing cancels the move.
                    enum:
                    - Preparing
                    - Copying
                    - Switching
                    - Switched
                    - Replacing
                    - Done
                    - Cancelled
                    type: string
                  stopTime:
                    description: Time of the last stop of the writes, or of the failure
                      that has ended it.
                    format: date-time
                    type: string
                  topic:
                    description: Name of the new topic.
                    type: string
                  topicCreated:
                    description: True if the operator has created it.
                    type: boolean
                  topicId:
                    description: Id of the new topic, once it exists.
                    type: string
                required:
                - step
                - fromTopicId
                - topic
                - bootstrapServers
                type: object
              observedGeneration:
                description: Most recent generation observed by the operator, or -1
                  before the first reconciliation.
                format: int64
                type: integer
              plan:
                description: Pending changes, listed while the annotation sharedlog.dev/plan
                  pauses the store.
                items:
                  maxLength: 4096
                  type: string
                maxItems: 64
                type: array
              progress:
                description: A point that the topic has reached. If the topic lacks
                  it later, it has lost writes.
                properties:
                  position:
                    description: The next offset.
                    format: int64
                    type: integer
                  revision:
                    description: Revision of the store.
                    format: int64
                    type: integer
                  term:
                    description: Term of the leader.
                    format: int64
                    type: integer
                  topicId:
                    description: Id of the topic.
                    type: string
                required:
                - topicId
                type: object
              readyReplicas:
                description: Number of ready replicas.
                format: int32
                type: integer
              replicaSummary:
                description: Ready replicas and desired replicas, such as 2/3, for
                  kubectl get.
                type: string
              replicas:
                description: Total number of pods of the Deployment, including pods
                  with an old template.
                format: int32
                type: integer
              rescue:
                description: State of a rescue in place. Unset if none runs.
                properties:
                  problem:
                    description: The reason why the store can't move to the new topic.
                    type: string
                  state:
                    description: With "Holding", the pods stay while their data is
                      saved. With "Restoring", the store has its new topic, and waits
                      for the data.
                    enum:
                    - Holding
                    - Restoring
                    type: string
                  topicId:
                    description: Id of the topic that the store leaves.
                    type: string
                required:
                - topicId
                - state
                type: object
              restore:
                description: State of the restore. Unset if the store has neither
                  spec.bootstrap nor restored data.
                properties:
                  backupRevision:
                    description: Revision of the restored backup, or of the copied
                      store.
                    format: int64
                    type: integer
                  empty:
                    description: True if the store has started without a backup.
                    type: boolean
                  location:
                    description: URL of the backup that spec.bootstrap.backup has
                      restored.
                    type: string
                  manual:
                    description: True while a user's restore runs instead of spec.bootstrap.
                    type: boolean
                  state:
                    description: With "Awaited" and "Running", the store refuses clients.
                      "None" means that the topic was already in use, so nothing was
                      restored.
                    enum:
                    - None
                    - Awaited
                    - Running
                    - Finished
                    type: string
                  warnings:
                    description: Problems that did not prevent that restore, such
                      as a folder with several stores.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - state
                type: object
              scaling:
                description: Decisions of the autoscaler, with autoscaling.mode BuiltIn.
                properties:
                  changes:
                    description: Latest changes of the replica count, newest first.
                    items:
                      properties:
                        from:
                          description: Number of replicas before the change.
                          format: int32
                          type: integer
                        message:
                          description: Explanation with the measured figures.
                          type: string
                        reason:
                          description: Name of the autoscaling rule that caused the
                            change.
                          type: string
                        time:
                          description: Time of the change.
                          format: date-time
                          type: string
                        to:
                          description: Number of replicas after the change.
                          format: int32
                          type: integer
                      required:
                      - time
                      - from
                      - to
                      - reason
                      - message
                      type: object
                    maxItems: 10
                    type: array
                  crossZone:
                    description: True while the autoscaler lets the Service route
                      clients across zones.
                    type: boolean
                  desiredReplicas:
                    description: Number of replicas that the autoscaler has set.
                    format: int32
                    type: integer
                  memory:
                    description: Internal state that the autoscaler needs after a
                      restart. Its format may change.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  specReplicas:
                    description: The last spec.replicas that the autoscaler has seen.
                    format: int32
                    type: integer
                type: object
              selector:
                description: Label selector of the replicas' pods, for the scale subresource.
                type: string
              starts:
                description: The latest start of each running replica. Replicas before
                  version 0.3 are missing.
                items:
                  properties:
                    donor:
                      description: The pod that has sent the data, or the snapshot
                        in the topic.
                      type: string
                    fallbackReason:
                      description: The reason why the replica has given up a start
                        from a peer.
                      type: string
                    phase:
                      description: Searching, Receiving, Verifying, Replaying or Done.
                      type: string
                    pod:
                      description: Name of the replica's pod.
                      type: string
                    progressPercent:
                      description: Progress of the phase, in steps of 10.
                      format: int32
                      type: integer
                    seconds:
                      description: Duration of a finished start, without the start
                        of the pod.
                      type: number
                    source:
                      description: Source of the replica's data, Peer or Log.
                      type: string
                  required:
                  - pod
                  - source
                  - phase
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              tls:
                description: The CAs that clients must trust. A change is the event
                  CAAdded or CAChanged.
                properties:
                  authorities:
                    description: Beginnings of the SHA-256 fingerprints of the CAs
                      for clients.
                    items:
                      type: string
                    type: array
                  issuer:
                    description: Hash of the CA that has signed the served certificate.
                    type: string
                required:
                - issuer
                type: object
              topic:
                description: The topic that this resource is bound to. Replicas refuse
                  a topic with another id.
                properties:
                  beginningLost:
                    description: True if Kafka has deleted the oldest records, until
                      a person accepts the loss.
                    type: boolean
                  clusterId:
                    description: Id of the Kafka cluster that has the topic.
                    type: string
                  exemptFromPrefixes:
                    description: True if the store had this topic before namespaces
                      had topic prefixes, and keeps it.
                    type: boolean
                  firstOffset:
                    description: Offset at which the topic began at the binding, or
                      after the last accepted loss.
                    format: int64
                    type: integer
                  formerServers:
                    description: The Kafka that the store has left last. A spec that
                      names it again moves nothing.
                    type: string
                  id:
                    description: Id that Kafka assigned to the topic. A recreated
                      topic has a new id.
                    type: string
                  lastCopy:
                    description: Set while pods may have data that the topic lacks.
                      The operator ends no pod meanwhile.
                    properties:
                      backupJob:
                        description: Name of the backup Job for this loss, which may
                          be gone.
                        type: string
                      pods:
                        description: Names of these pods.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      reason:
                        description: The reason of the condition LastCopy.
                        type: string
                      since:
                        description: Time at which the operator noticed the loss.
                        format: date-time
                        type: string
                    required:
                    - reason
                    type: object
                  lostRevision:
                    description: A lost revision that replicas know from their start.
                      It stays after the skip.
                    format: int64
                    type: integer
                  name:
                    description: Name of the topic.
                    type: string
                  origin:
                    description: Origin of the topic. "Created" means that the operator
                      created it for this resource. Otherwise it is "Adopted", and
                      the operator never deletes it.
                    enum:
                    - Created
                    - Adopted
                    type: string
                  pendingSkip:
                    description: A lost revision that the replicas have not skipped
                      yet.
                    format: int64
                    type: integer
                  rescued:
                    description: True if a move or a rescue fills or has filled the
                      topic. spec.bootstrap then does not.
                    type: boolean
                  skipsAfterRollout:
                    description: True after an accepted loss of the oldest records,
                      until no replica has the old keys.
                    type: boolean
                  storeId:
                    description: Id of the store in the topic's log. It changes with
                      each take-over.
                    type: string
                required:
                - name
                - id
                type: object
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: metadata.name must have at most 52 characters, because it is the
            prefix of pod names
          rule: self.metadata.name.size() <= 52
        - message: metadata.name must begin with a letter and contain only lower-case
            letters, digits and '-', because it is also the name of a Service
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: spec.bootstrap.store.name must name another store
          rule: '!has(self.spec.bootstrap) || !has(self.spec.bootstrap.store) || !has(self.spec.bootstrap.store.name)
            || self.spec.bootstrap.store.name != self.metadata.name'
        - message: spec.encryption.secretName names a Secret that the operator writes
            and deletes; choose another name
          rule: '!has(self.spec.encryption) || [''-operator'', ''-admin'', ''-replica''].all(end,
            self.spec.encryption.secretName != self.metadata.name + end) && (!has(self.spec.access.users)
            || self.spec.access.users.all(user, !has(user.secretName) || user.secretName
            != self.spec.encryption.secretName))'
        - message: spec.topic.name is immutable; to move the store, also set spec.topic.moveFrom
            to status.topic.id
          rule: '(has(self.spec.topic.name) ? self.spec.topic.name : '''') == (has(oldSelf.spec.topic.name)
            ? oldSelf.spec.topic.name : '''') || has(self.spec.topic.moveFrom) ||
            has(oldSelf.spec.topic.moveFrom) || has(oldSelf.status) && (has(oldSelf.status.rescue)
            && oldSelf.status.rescue.state == ''Holding'' || has(oldSelf.status.topic)
            && (has(oldSelf.status.topic.rescued) || has(self.spec.topic.name) &&
            self.spec.topic.name == oldSelf.status.topic.name))'
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sharedlogkv-view
  labels:
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: "0.5.0"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [sharedlog.dev]
    resources: [sharedlogkvs, sharedlogkvs/status, sharedlogkvs/scale]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sharedlogkv-edit
  labels:
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: "0.5.0"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [sharedlog.dev]
    resources: [sharedlogkvs]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [sharedlog.dev]
    resources: [sharedlogkvs/scale]
    verbs: [update, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sharedlogkv-admin
  labels:
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: "0.5.0"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  # Lets administrators correct a status by hand when no operator runs.
  - apiGroups: [sharedlog.dev]
    resources: [sharedlogkvs/status]
    verbs: [update, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sharedlogkv
  labels:
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: "0.5.0"
rules:
  - apiGroups: [sharedlog.dev]
    resources: [sharedlogkvs]
    verbs: [get, list, watch, patch]
  - apiGroups: [sharedlog.dev]
    resources: [sharedlogkvs/status]
    verbs: [patch]
  # Children have owner references with blockOwnerDeletion. Some clusters require this right for them.
  - apiGroups: [sharedlog.dev]
    resources: [sharedlogkvs/finalizers]
    verbs: [update]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, create, patch]
  # For the Secrets that stores own or refer to. Their names depend on the stores, so resourceNames can't limit this rule.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch, create, patch, delete]
  # For Kafka logins without a password: the operator logs in as the store's service account, if that allows it.
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [get]
  - apiGroups: [""]
    resources: [serviceaccounts/token]
    verbs: [create]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  # For spec.backup and spec.bootstrap.
  - apiGroups: [batch]
    resources: [cronjobs, jobs]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [apps]
    resources: [replicasets]
    verbs: [list, patch, delete]
  # For the zones of the replicas.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, patch]
  - apiGroups: [""]
    resources: [events]
    verbs: [get, list, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: sharedlogkv
  labels:
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: "0.5.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: sharedlogkv
subjects:
  - kind: ServiceAccount
    name: sharedlogkv
    namespace: sharedlogkv-system
---
# The uid of this namespace is the default of clusterName.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: sharedlogkv-cluster-name
  namespace: kube-system
  labels:
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: "0.5.0"
rules:
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: [kube-system]
    verbs: [get]
---
# The operator's replicas use this Lease to choose the active one.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: sharedlogkv-lease
  namespace: sharedlogkv-system
  labels:
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: "0.5.0"
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [sharedlogkv]
    verbs: [get, update]
  # The Lease also gets the events that must outlive a store's namespace.
  - apiGroups: [""]
    resources: [events]
    verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: sharedlogkv-cluster-name
  namespace: kube-system
  labels:
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: "0.5.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: sharedlogkv-cluster-name
subjects:
  - kind: ServiceAccount
    name: sharedlogkv
    namespace: sharedlogkv-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: sharedlogkv-lease
  namespace: sharedlogkv-system
  labels:
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: "0.5.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: sharedlogkv-lease
subjects:
  - kind: ServiceAccount
    name: sharedlogkv
    namespace: sharedlogkv-system
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: sharedlogkv
  namespace: sharedlogkv-system
  labels:
    app.kubernetes.io/name: sharedlogkv-operator
    app.kubernetes.io/instance: sharedlogkv
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: sharedlogkv
    app.kubernetes.io/version: "0.5.0"
spec:
  # One replica holds the Lease and works. The others wait to take over.
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: sharedlogkv-operator
      app.kubernetes.io/instance: sharedlogkv
  template:
    metadata:
      labels:
        app.kubernetes.io/name: sharedlogkv-operator
        app.kubernetes.io/instance: sharedlogkv
        app.kubernetes.io/component: operator
        app.kubernetes.io/part-of: sharedlogkv
        app.kubernetes.io/version: "0.5.0"
    spec:
      serviceAccountName: sharedlogkv
      # Service links would set variables that look like the operator's settings if a Service is named slkv-operator.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: localhost/sharedlogkv:0.5.0
          imagePullPolicy: IfNotPresent
          command: [sharedlogkv-operator]
          env:
            - name: SLKV_OPERATOR_REPLICA_IMAGE
              value: "localhost/sharedlogkv:0.5.0"
            - name: SLKV_OPERATOR_NAMESPACES
              value: ""
            - name: SLKV_OPERATOR_TOPIC_PREFIXES
              value: '["{namespace}."]'
            - name: SLKV_OPERATOR_EXTRA_TOPIC_PREFIXES
              value: '{}'
            - name: SLKV_OPERATOR_CLUSTER_NAME
              value: ""
            - name: SLKV_OPERATOR_HTTP_PORT
              value: "8081"
            - name: SLKV_OPERATOR_LOG_LEVEL
              value: "info"
            - name: SLKV_OPERATOR_WORKERS
              value: "8"
            - name: SLKV_OPERATOR_RESYNC_SECONDS
              value: "15"
            - name: SLKV_OPERATOR_NETWORK_POLICIES
              value: "true"
            - name: SLKV_OPERATOR_ADMIN_CLIENTS
              value: '[{"namespaceSelector":{"matchLabels":{"kubernetes.io/metadata.name":"sharedlogkv-system"}},"podSelector":{"matchLabels":{"app.kubernetes.io/instance":"sharedlogkv","app.kubernetes.io/name":"sharedlogkv-operator"}}},{"namespaceSelector":{"matchLabels":{"kubernetes.io/metadata.name":"monitoring"}}}]'
            - name: SLKV_OPERATOR_UPGRADE_PAUSE_SECONDS
              value: ""
            - name: SLKV_OPERATOR_UPGRADE_TIMEOUT_SECONDS
              value: ""
            - name: SLKV_OPERATOR_UPGRADE_MAX_WAVE_SIZE
              value: ""
            - name: SLKV_OPERATOR_LEASE
              value: "sharedlogkv-system/sharedlogkv"
          ports:
            - name: http
              containerPort: 8081
          startupProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
      topologySpreadConstraints:
        -
          labelSelector:
            matchLabels:
              app.kubernetes.io/instance: sharedlogkv
              app.kubernetes.io/name: sharedlogkv-operator
          maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
