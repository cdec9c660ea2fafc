# etcdctl writes a key to the store of ../etcd.yaml, as the user shop. It takes the endpoint and the login from the
# variables of the user's Secret. ETCDCTL_CACERT names a file below /etc/sharedlogkv, so mount the same Secret there.
apiVersion: v1
kind: Pod
metadata:
  name: etcdctl
spec:
  restartPolicy: OnFailure
  containers:
    - name: etcdctl
      image: gcr.io/etcd-development/etcd:v3.6.4
      command: [etcdctl, put, shop/greeting, hello]
      envFrom:
        - secretRef:
            name: shop-etcd
      volumeMounts:
        - name: store
          mountPath: /etc/sharedlogkv
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop: [ALL]
        runAsNonRoot: true
        runAsUser: 10000
        seccompProfile:
          type: RuntimeDefault
  volumes:
    - name: store
      secret:
        secretName: shop-etcd
