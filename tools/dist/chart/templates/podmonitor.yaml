{{- if (.Values.podMonitor).enabled }}
{{- $monitor := .Values.podMonitor -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "barnabas.name" . }}-metrics
  labels: {{- toYaml (merge (include "barnabas.labels" . | fromYaml) ($monitor.labels | default dict)) | nindent 4 }}
spec:
  # The alert rules need one job per cluster. The default, NAMESPACE/NAME, is unique, unlike the name of a release.
  selector:
    matchLabels: {{- include "barnabas.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      path: /metrics
      {{- with $monitor.existingSecret }}
      basicAuth:
        username:
          name: {{ quote . }}
          key: username
        password:
          name: {{ quote . }}
          key: password
      {{- end }}
      {{- with $monitor.tlsConfig }}
      scheme: https
      tlsConfig: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
