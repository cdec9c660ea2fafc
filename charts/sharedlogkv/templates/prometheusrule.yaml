{{- include "sharedlogkv.addMissingValues" . -}}
{{- if .Values.metrics.prometheusRule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "sharedlogkv.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- with .Values.metrics.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- include "sharedlogkv.labels" . | nindent 4 }}
spec:
  {{- .Files.Get "files/alerts.yaml" | replace "docs/operations.md" .Values.metrics.prometheusRule.runbookUrl | nindent 2 }}
{{- end }}
