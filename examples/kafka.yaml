# One Kafka broker for a first try, at kafka.sharedlogkv-kafka.svc:9092, without TLS and without logins.
#
# The data is in an emptyDir: it survives a restart of the container, but not the deletion of the pod. A new pod starts
# with an empty broker, and the stores on it report TopicLost. Use a replicated Kafka for data that you want to keep.
apiVersion: v1
kind: Namespace
metadata:
  name: sharedlogkv-kafka
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: kafka
  namespace: sharedlogkv-kafka
data:
  server.properties: |
    process.roles=broker,controller
    node.id=1
    controller.quorum.voters=1@localhost:9093
    controller.listener.names=CONTROLLER
    listeners=PLAINTEXT://:9092,CONTROLLER://localhost:9093
    advertised.listeners=PLAINTEXT://kafka.sharedlogkv-kafka.svc:9092
    log.dirs=/data/kafka
    # Kafka keeps its internal topics on three brokers by default.
    offsets.topic.replication.factor=1
    transaction.state.log.replication.factor=1
    transaction.state.log.min.isr=1
---
apiVersion: v1
kind: Service
metadata:
  name: kafka
  namespace: sharedlogkv-kafka
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: kafka
  ports:
    - name: kafka
      port: 9092
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kafka
  namespace: sharedlogkv-kafka
spec:
  serviceName: kafka
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kafka
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kafka
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        # Kafka refuses to start on a folder that was never formatted.
        - name: format
          image: docker.io/apache/kafka:4.3.1
          command: [java, -Xmx128m, -cp, /opt/kafka/libs/*, kafka.tools.StorageTool]
          args: [format, --ignore-formatted, --cluster-id=c2hhcmVkbG9na3YtZGVtbw, --config=/config/server.properties]
          resources: &resources
            requests:
              cpu: 250m
              memory: 512Mi
            limits:
              memory: 1Gi
          securityContext: &securityContext
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts: &volumeMounts
            - name: config
              mountPath: /config
            - name: data
              mountPath: /data
      containers:
        - name: kafka
          image: docker.io/apache/kafka:4.3.1
          # The level of log4j's default configuration, which writes to the standard output.
          command: [java, -Xmx384m, -Dlog4j2.level=INFO, -cp, /opt/kafka/libs/*, kafka.Kafka]
          args: [/config/server.properties]
          ports:
            - name: kafka
              containerPort: 9092
          readinessProbe:
            tcpSocket:
              port: kafka
            periodSeconds: 2
          livenessProbe:
            tcpSocket:
              port: kafka
            failureThreshold: 12
          resources: *resources
          securityContext: *securityContext
          volumeMounts: *volumeMounts
      volumes:
        - name: config
          configMap:
            name: kafka
        - name: data
          emptyDir: {}
