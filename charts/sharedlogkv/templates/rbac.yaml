{{- if .Values.rbac.create }}
{{- $name := include "sharedlogkv.fullname" . }}
{{- if .Values.watchNamespaces }}
{{- range .Values.watchNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels:
    {{- include "sharedlogkv.labels" $ | nindent 4 }}
rules:
  {{- include "sharedlogkv.rules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels:
    {{- include "sharedlogkv.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "sharedlogkv.serviceAccountName" $ }}
    namespace: {{ $.Release.Namespace }}
{{- end }}
{{- if .Values.rbac.outliveNamespaces }}
---
# When a namespace is deleted, its Role may go first. These rights let the operator still release the stores there.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-stores
  labels:
    {{- include "sharedlogkv.labels" . | nindent 4 }}
rules:
  {{- include "sharedlogkv.storeRules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-stores
  labels:
    {{- include "sharedlogkv.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}-stores
subjects:
  - kind: ServiceAccount
    name: {{ include "sharedlogkv.serviceAccountName" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
{{- else }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "sharedlogkv.labels" . | nindent 4 }}
rules:
  {{- include "sharedlogkv.rules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "sharedlogkv.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "sharedlogkv.serviceAccountName" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
{{- if not .Values.clusterName }}
---
# The uid of this namespace is the default of clusterName.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-cluster-name
  namespace: kube-system
  labels:
    {{- include "sharedlogkv.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: [kube-system]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-cluster-name
  namespace: kube-system
  labels:
    {{- include "sharedlogkv.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-cluster-name
subjects:
  - kind: ServiceAccount
    name: {{ include "sharedlogkv.serviceAccountName" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
---
# The operator's replicas use this Lease to choose the active one.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "sharedlogkv.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $name }}]
    verbs: [get, update]
  # The Lease also gets the events that must outlive a store's namespace.
  - apiGroups: [""]
    resources: [events]
    verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "sharedlogkv.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-lease
subjects:
  - kind: ServiceAccount
    name: {{ include "sharedlogkv.serviceAccountName" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
