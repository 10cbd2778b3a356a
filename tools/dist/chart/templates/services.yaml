{{- $name := include "barnabas.name" . -}}
# Bootstrap address for clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
  {{- with (.Values.service).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector: {{- include "barnabas.selector" . | nindent 4 }}
  ports:
  {{- range $port := regexFindAll ":[0-9]+" (include "barnabas.listeners" .) -1 }}
    - name: kafka-{{ trimPrefix ":" $port }}
      port: {{ trimPrefix ":" $port }}
  {{- end }}
    - name: zookeeper
      port: 2181
    - name: console
      port: 8080
---
# Gives each broker a DNS name, which must resolve before the broker is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    - name: cluster
      port: 7946
{{- with include "barnabas.unknownValues" . }}
# WARNING: these values are unknown and have no effect: {{ quote . }}
{{- end }}
