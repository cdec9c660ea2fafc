# An API server whose only state is in the store of store.yaml. Its address is https://tenant-apiserver.NAMESPACE.svc.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tenant-apiserver
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: tenant-apiserver
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tenant-apiserver
    spec:
      automountServiceAccountToken: false
      containers:
        - name: kube-apiserver
          image: registry.k8s.io/kube-apiserver:v1.34.3
          command:
            - kube-apiserver
            - --etcd-servers=https://tenant-store:2379
            - --etcd-cafile=/etc/store/ca.crt
            - --etcd-certfile=/etc/store/tls.crt
            - --etcd-keyfile=/etc/store/tls.key
            # Without it, the tenant's Secrets would be readable in the topic.
            - --encryption-provider-config=/etc/kubernetes/encryption.yaml
            - --tls-cert-file=/etc/kubernetes/tls.crt
            - --tls-private-key-file=/etc/kubernetes/tls.key
            - --client-ca-file=/etc/kubernetes/ca.crt
            - --authorization-mode=Node,RBAC
            - --enable-admission-plugins=NodeRestriction
            - --service-account-issuer=https://kubernetes.default.svc
            - --service-account-key-file=/etc/kubernetes/service-accounts.key
            - --service-account-signing-key-file=/etc/kubernetes/service-accounts.key
            - --service-cluster-ip-range=10.96.0.0/16
            # If the tenant gets nodes, name an address that they can reach.
            - --advertise-address=$(POD_IP)
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
          ports:
            - name: https
              containerPort: 6443
          startupProbe:
            httpGet: {path: /readyz, port: https, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 150
          # The pod is not Ready after 30 s without its store. This outlasts the loss of a broker or of the leader.
          readinessProbe:
            httpGet: {path: /readyz, port: https, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 6
          # A restart would not help while Kafka is down. Restart the pod after the store's event CAAdded.
          livenessProbe:
            httpGet: {path: "/livez?exclude=etcd", port: https, scheme: HTTPS}
            timeoutSeconds: 15
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
          volumeMounts:
            - name: kubernetes
              mountPath: /etc/kubernetes
            - name: store
              mountPath: /etc/store
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              # The image's program has this file capability, and does not start without it.
              add: [NET_BIND_SERVICE]
            readOnlyRootFilesystem: true
            runAsNonRoot: true
            runAsUser: 10000
            seccompProfile:
              type: RuntimeDefault
      volumes:
        - name: kubernetes
          secret:
            secretName: tenant-apiserver
        - name: store
          projected:
            sources:
              - secret:
                  name: tenant-store-client
                  items:
                    - {key: tls.crt, path: tls.crt}
                    - {key: tls.key, path: tls.key}
              # The operator creates this Secret. The pod gets only the store's CA, and not the admin token.
              - secret:
                  name: tenant-store-admin
                  items:
                    - {key: ca.crt, path: ca.crt}
---
apiVersion: v1
kind: Service
metadata:
  name: tenant-apiserver
spec:
  selector:
    app.kubernetes.io/name: tenant-apiserver
  ports:
    - name: https
      port: 443
      targetPort: https
