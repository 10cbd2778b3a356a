{{- if lt (int .Values.replicas) 3 }}
{{- fail "replicas must be at least 3" }}
{{- end }}
{{- $name := include "barnabas.name" . }}
{{- $kept := lookup "v1" "Secret" .Release.Namespace (printf "%s-cluster" $name) }}
{{- $secret := .Values.secret }}
{{- if and (not $secret) $kept }}{{ $secret = index $kept.data "secret" | b64dec }}{{ end }}
{{- if not $secret }}{{ $secret = randAlphaNum 40 }}{{ end -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-cluster
  labels: {{- include "barnabas.labels" . | nindent 4 }}
  annotations:
    # Volumes outlive the release and cannot be used without this secret.
    helm.sh/resource-policy: keep
data:
  secret: {{ $secret | b64enc }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-config
  labels: {{- include "barnabas.labels" . | nindent 4 }}
data:
{{- range $number := until (int .Values.replicas) }}
  {{ $name }}-{{ $number }}.properties: {{ include "barnabas.properties" (dict "top" $ "number" $number "secret" $secret) | b64enc }}
{{- end }}
