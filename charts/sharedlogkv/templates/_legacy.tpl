{{/*
`helm upgrade --reuse-values` uses the defaults of the installed chart instead of values.yaml. This template adds the
values that the chart of the release b693092 lacks. A template that reads one of them includes this one first.
*/}}
{{- define "sharedlogkv.addMissingValues" -}}
{{- if not (hasKey .Values.metrics "prometheusRule") -}}
{{- $_ := set .Values.metrics "prometheusRule" (dict "enabled" false) -}}
{{- range $name, $value := include "sharedlogkv.addedValues" . | fromYaml -}}
{{- if not (hasKey $.Values $name) -}}
{{- $_ := set $.Values $name $value -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "sharedlogkv.addedValues" -}}
clusterName: ""
topicPrefixes: ["{namespace}."]
upgrade: {pauseSeconds: 30, timeoutSeconds: 900}
networkPolicy:
  enabled: true
  monitoring:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
{{- end -}}
