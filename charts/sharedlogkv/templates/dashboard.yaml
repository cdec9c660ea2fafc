{{- /* After `helm upgrade --reuse-values` from a chart without the dashboard, its values are missing. */ -}}
{{- $dashboard := .Values.metrics.grafanaDashboard | default dict -}}
{{- if $dashboard.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "sharedlogkv.fullname" . }}-dashboard
  namespace: {{ $dashboard.namespace | default .Release.Namespace | quote }}
  labels:
    {{- $dashboard.labels | default (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
    {{- include "sharedlogkv.labels" . | nindent 4 }}
  {{- with $dashboard.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{- /* The sidecar puts the files of all ConfigMaps into one folder, so the name must be unique. */}}
  sharedlogkv.json: |
    {{- .Files.Get "files/dashboard.json" | trim | nindent 4 }}
{{- end }}
