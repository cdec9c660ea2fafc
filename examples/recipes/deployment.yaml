# An application in an image of its own, which needs neither Python nor slkv. An init container writes the keys below
# shop/ into a volume, as the user shop of ../access/users.yaml. The application gets files, and no token.
#
# A pod keeps its settings, also if the application restarts. To apply a change, run
#     kubectl rollout restart deployment/shop
# If the application rejects a value, the first new pod does not become ready, and the old pods go on.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 2
  strategy:
    rollingUpdate:
      maxUnavailable: 0 # An old pod ends only when a new one works.
  minReadySeconds: 3 # Raise it if a bad value can end your application later.
  selector:
    matchLabels:
      app: shop
  template:
    metadata:
      labels:
        app: shop
    spec:
      initContainers:
        - name: settings
          image: registry.example/sharedlogkv # Put in your copy of the image.
          imagePullPolicy: IfNotPresent
          command: [slkv, run, --prefix, shop/, --dir, /settings, --on-change, none, --, "true"]
          envFrom:
            - secretRef:
                name: shop-store
          volumeMounts:
            - name: settings
              mountPath: /settings
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
      containers:
        # Put in your image, command and probe. This script stands for a server that needs a number in shop/workers.
        - name: application
          image: docker.io/library/debian:stable-slim
          command:
            - sh
            - -ec
            - |
              WORKERS=$(cat /settings/workers)
              test "$WORKERS" -gt 0
              echo "serving with $WORKERS workers" | tee /tmp/ready
              trap exit TERM
              sleep infinity & wait
          readinessProbe:
            exec:
              command: [cat, /tmp/ready]
            periodSeconds: 2
          volumeMounts:
            - name: settings
              mountPath: /settings
              readOnly: true
          securityContext:
            runAsUser: 10000
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      volumes:
        - name: settings
          emptyDir:
            medium: Memory # Settings can be secrets.
