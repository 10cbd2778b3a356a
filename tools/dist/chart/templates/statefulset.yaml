{{- $name := include "barnabas.name" . }}
{{- $pod := include "barnabas.pod" . }}
{{- $strategy := (.Values.updates).strategy | default "RollingUpdate" }}
{{- if and .Release.IsUpgrade (eq $strategy "RollingUpdate") }}
  {{- include "barnabas.refuseUnsafeUpdate" (dict "top" . "checksum" (sha256sum $pod)) }}
{{- else if .Release.IsUpgrade }}
  {{- include "barnabas.checkOnDelete" . }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
  annotations: {{- toYaml (merge (dict "checksum/pod" (sha256sum $pod)) (.Values.annotations | default dict)) | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # The first three brokers need each other to start. Updates still roll one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ $strategy }}
    {{- if eq $strategy "RollingUpdate" }}
    rollingUpdate:
      partition: 0
    {{- end }}
  selector:
    matchLabels: {{- include "barnabas.selector" . | nindent 6 }}
  template: {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
---
# Node drains evict one broker at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "barnabas.selector" . | nindent 6 }}
