{{/* The name of the chart's objects: the release name, followed by the chart name unless the release name contains it. */}}
{{- define "sharedlogkv.fullname" -}}
{{- if contains .Chart.Name .Release.Name -}}
{{- .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" (.Release.Name | trunc 38 | trimSuffix "-") .Chart.Name -}}
{{- end -}}
{{- end -}}

{{/* Labels that select the operator's pods. They must not change: the selector of a Deployment is immutable. */}}
{{- define "sharedlogkv.selectorLabels" -}}
app.kubernetes.io/name: sharedlogkv-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{/* The operator's pods, as a peer in a NetworkPolicy. */}}
{{- define "sharedlogkv.operatorPeer" -}}
namespaceSelector:
  matchLabels:
    kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
podSelector:
  matchLabels:
    {{- include "sharedlogkv.selectorLabels" . | nindent 4 }}
{{- end -}}

{{- define "sharedlogkv.labels" -}}
{{ include "sharedlogkv.selectorLabels" . }}
app.kubernetes.io/component: operator
app.kubernetes.io/part-of: sharedlogkv
app.kubernetes.io/managed-by: {{ .Release.Service }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The operator's image: by digest if one is set, else by tag, else by the chart's appVersion. */}}
{{- define "sharedlogkv.image" -}}
{{- with .Values.image -}}
{{- if .digest -}}
{{ .repository }}@{{ .digest }}
{{- else -}}
{{ .repository }}:{{ .tag | default $.Chart.AppVersion }}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "sharedlogkv.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- .Values.serviceAccount.name | default (include "sharedlogkv.fullname" .) -}}
{{- else -}}
{{- .Values.serviceAccount.name | default "default" -}}
{{- end -}}
{{- end -}}

{{/* The operator's rights, for a ClusterRole or for a Role in each served namespace. The operator uses all of them. */}}
{{- define "sharedlogkv.rules" -}}
{{ include "sharedlogkv.storeRules" . }}
# Children have owner references with blockOwnerDeletion. Some clusters require this right for them.
- apiGroups: [sharedlog.dev]
  resources: [sharedlogkvs/finalizers]
  verbs: [update]
- apiGroups: [apps]
  resources: [deployments]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [services]
  verbs: [get, list, watch, create, patch]
# For the Secrets that stores own or refer to. Their names depend on the stores, so resourceNames can't limit this rule.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch, create, patch, delete]
{{- if ne (toString .Values.rbac.serviceAccountTokens) "false" }}
# For Kafka logins without a password: the operator logs in as the store's service account, if that allows it.
- apiGroups: [""]
  resources: [serviceaccounts]
  verbs: [get]
- apiGroups: [""]
  resources: [serviceaccounts/token]
  verbs: [create]
{{- end }}
{{- if .Values.metrics.podMonitor.enabled }}
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors]
  verbs: [get, list, watch, create, patch]
{{- end }}
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
# For spec.backup and spec.bootstrap.
- apiGroups: [batch]
  resources: [cronjobs, jobs]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [apps]
  resources: [replicasets]
  verbs: [list, patch, delete]
# For the zones of the replicas.
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list]
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch, patch]
- apiGroups: [""]
  resources: [events]
  verbs: [get, list, create, patch]
{{- end -}}

{{/* The part of these rights that concerns SharedLogKV resources, without their children. */}}
{{- define "sharedlogkv.storeRules" -}}
- apiGroups: [sharedlog.dev]
  resources: [sharedlogkvs]
  verbs: [get, list, watch, patch]
- apiGroups: [sharedlog.dev]
  resources: [sharedlogkvs/status]
  verbs: [patch]
{{- end -}}
