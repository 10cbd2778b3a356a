{{- include "barnabas.validate" . }}
{{- $name := include "barnabas.name" . }}
{{- $secret := .Values.secret }}
{{- if not .Values.existingSecret }}
{{- $kept := lookup "v1" "Secret" .Release.Namespace (printf "%s-cluster" $name) }}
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
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-config
  labels: {{- include "barnabas.labels" . | nindent 4 }}
data:
{{- range $number := until (int .Values.replicas) }}
  {{ $name }}-{{ $number }}.properties: {{ include "barnabas.properties" (dict "top" $ "number" $number "secret" $secret) | b64enc }}
{{- end }}
