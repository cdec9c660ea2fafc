# The controllers of the tenant. Without them, a Deployment gets no pods, and a deleted namespace never goes away.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tenant-controller-manager
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: tenant-controller-manager
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tenant-controller-manager
    spec:
      automountServiceAccountToken: false
      containers:
        - name: kube-controller-manager
          image: registry.k8s.io/kube-controller-manager:v1.34.3
          command:
            - kube-controller-manager
            - --kubeconfig=/etc/kubernetes/kubeconfig
            - --use-service-account-credentials
            - --service-account-private-key-file=/etc/kubernetes/service-accounts.key
            - --root-ca-file=/etc/kubernetes/ca.crt
            - --cluster-signing-cert-file=/etc/kubernetes/ca.crt
            - --cluster-signing-key-file=/etc/kubernetes/ca.key
            # The program exits if it can't renew its lease. With the default of 10 s, the loss of a broker may end it.
            - --leader-elect-renew-deadline=30s
            - --leader-elect-lease-duration=40s
          ports:
            - name: https
              containerPort: 10257
          startupProbe:
            httpGet: {path: /healthz, port: https, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /healthz, port: https, scheme: HTTPS}
            timeoutSeconds: 15
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
          volumeMounts:
            - name: kubernetes
              mountPath: /etc/kubernetes
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
            readOnlyRootFilesystem: true
            runAsNonRoot: true
            runAsUser: 10000
            seccompProfile:
              type: RuntimeDefault
      volumes:
        - name: kubernetes
          secret:
            secretName: tenant-controller-manager
