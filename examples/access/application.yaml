# An application that writes a key to the store of users.yaml, as the user shop. It takes the URL, the token and the CA
# from the Secret that the operator creates for this user.
apiVersion: v1
kind: Pod
metadata:
  name: application
spec:
  restartPolicy: OnFailure
  containers:
    - name: application
      image: docker.io/library/python:3.13-slim
      envFrom:
        - secretRef:
            name: shop-store
      command:
        - python3
        - -c
        - |
          import ssl
          from os import environ
          from urllib.request import Request, urlopen

          headers = {"Authorization": "Bearer " + environ["SLKV_TOKEN"]}
          request = Request(environ["SLKV_URL"] + "/v1/kv/shop/greeting", b"hello", headers, method="PUT")
          print(urlopen(request, context=ssl.create_default_context(cadata=environ["SLKV_CA"])).status)
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop: [ALL]
        runAsNonRoot: true
        runAsUser: 10000
        seccompProfile:
          type: RuntimeDefault
