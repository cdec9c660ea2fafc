{{- include "sharedlogkv.addMissingValues" . -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "sharedlogkv.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "sharedlogkv.labels" . | nindent 4 }}
spec:
  # One replica holds the Lease and works. The others wait to take over.
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "sharedlogkv.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- include "sharedlogkv.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "sharedlogkv.serviceAccountName" . }}
      # Service links would set variables that look like the operator's settings if a Service is named slkv-operator.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      containers:
        - name: operator
          image: {{ include "sharedlogkv.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [sharedlogkv-operator]
          env:
            - name: SLKV_OPERATOR_REPLICA_IMAGE
              value: {{ .Values.replicaImage | default (include "sharedlogkv.image" .) | quote }}
            - name: SLKV_OPERATOR_NAMESPACES
              value: {{ join "," .Values.watchNamespaces | quote }}
            - name: SLKV_OPERATOR_TOPIC_PREFIXES
              value: {{ .Values.topicPrefixes | default list | toJson | squote }}
            - name: SLKV_OPERATOR_EXTRA_TOPIC_PREFIXES
              value: {{ .Values.extraTopicPrefixes | default dict | toJson | squote }}
            - name: SLKV_OPERATOR_CLUSTER_NAME
              value: {{ .Values.clusterName | quote }}
            - name: SLKV_OPERATOR_HTTP_PORT
              value: {{ .Values.httpPort | quote }}
            - name: SLKV_OPERATOR_LOG_LEVEL
              value: {{ .Values.logLevel | quote }}
            - name: SLKV_OPERATOR_WORKERS
              value: {{ .Values.workers | quote }}
            - name: SLKV_OPERATOR_RESYNC_SECONDS
              value: {{ .Values.resyncSeconds | quote }}
            - name: SLKV_OPERATOR_NETWORK_POLICIES
              value: {{ .Values.networkPolicy.enabled | quote }}
            - name: SLKV_OPERATOR_ADMIN_CLIENTS
              value: {{ prepend (.Values.networkPolicy.monitoring | default list) (include "sharedlogkv.operatorPeer" . | fromYaml) | toJson | squote }}
            {{- if .Values.metrics.podMonitor.enabled }}
            - name: SLKV_OPERATOR_POD_MONITOR
              value: {{ omit .Values.metrics.podMonitor "enabled" | toJson | squote }}
            {{- end }}
            - name: SLKV_OPERATOR_UPGRADE_PAUSE_SECONDS
              value: {{ .Values.upgrade.pauseSeconds | quote }}
            - name: SLKV_OPERATOR_UPGRADE_TIMEOUT_SECONDS
              value: {{ .Values.upgrade.timeoutSeconds | quote }}
            - name: SLKV_OPERATOR_UPGRADE_MAX_WAVE_SIZE
              value: {{ .Values.upgrade.maxWaveSize | default "" | quote }}
            - name: SLKV_OPERATOR_LEASE
              value: {{ printf "%s/%s" .Release.Namespace (include "sharedlogkv.fullname" .) | quote }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: http
              containerPort: {{ .Values.httpPort }}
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
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- $selector := dict "labelSelector" (dict "matchLabels" (include "sharedlogkv.selectorLabels" $ | fromYaml)) }}
        {{- range . }}
        - {{- toYaml (hasKey . "labelSelector" | ternary . (merge (deepCopy $selector) .)) | nindent 10 }}
        {{- end }}
      {{- end }}
