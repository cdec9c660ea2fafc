{{/*
`helm upgrade --reuse-values` uses the defaults of the installed chart instead of values.yaml. This template adds the
values that the chart of the release b693092 lacks, and keeps each value that a user has set. A template that reads one
of these values includes this template first.
*/}}
{{- define "sharedlogkv.addMissingValues" -}}
{{- if not (and .Values.upgrade .Values.networkPolicy (.Values.metrics.prometheusRule | default dict).runbookUrl) -}}
{{- include "sharedlogkv.addMissingKeys" (list .Values (include "sharedlogkv.addedValues" . | fromYaml)) -}}
{{- end -}}
{{- end -}}

{{/* Adds the keys that the first map of a list lacks from the second map. Helm's `merge` would also replace `false`. */}}
{{- define "sharedlogkv.addMissingKeys" -}}
{{- $target := first . -}}
{{- range $name, $value := last . -}}
{{- if not (hasKey $target $name) -}}
{{- $_ := set $target $name $value -}}
{{- else if and (kindIs "map" $value) (kindIs "map" (get $target $name)) -}}
{{- include "sharedlogkv.addMissingKeys" (list (get $target $name) $value) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "sharedlogkv.addedValues" -}}
clusterName: ""
topicPrefixes: ["{namespace}."]
upgrade: {pauseSeconds: "", timeoutSeconds: "", maxWaveSize: ""}
networkPolicy:
  enabled: true
  monitoring:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
metrics:
  prometheusRule: {enabled: false, runbookUrl: docs/operations.md, labels: {}}
{{- end -}}
