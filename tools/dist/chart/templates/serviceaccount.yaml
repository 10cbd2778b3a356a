{{- if include "barnabas.createsServiceAccount" . }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "barnabas.serviceAccount" . }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- if (.Values.rack).enabled }}
---
# A pod reads its zone from the labels of its node.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "barnabas.globalName" . }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "barnabas.globalName" . }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "barnabas.globalName" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "barnabas.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
