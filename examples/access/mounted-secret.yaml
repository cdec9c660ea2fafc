# Reads the key that application.yaml has written, with the same Secret as files. Unlike variables, files follow a change
# of the token or the CA. Put in your copy of the image.
apiVersion: v1
kind: Pod
metadata:
  name: mounted-secret
spec:
  restartPolicy: OnFailure
  containers:
    - name: slkv
      image: registry.example/sharedlogkv
      imagePullPolicy: IfNotPresent
      command:
        - sh
        - -c
        - slkv --url "$(cat /store/SLKV_URL)" --token-file /store/SLKV_TOKEN --ca-file /store/ca.crt get shop/greeting
      volumeMounts:
        - name: store
          mountPath: /store
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop: [ALL]
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
  volumes:
    - name: store
      secret:
        secretName: shop-store
