{{- $external := .Values.external | default dict }}
{{- if $external.hosts }}
{{- $name := include "barnabas.name" . }}
{{- $type := $external.type | default "NodePort" }}
{{- if not (has $type (list "NodePort" "LoadBalancer")) }}
{{- fail "external.type must be NodePort or LoadBalancer" }}
{{- end }}
{{- range $number := until (int .Values.replicas) }}
{{- $port := add ($external.firstPort | default 31092) $number }}
{{- $zookeeper := add ($external.firstZooKeeperPort | default 0) $number }}
---
# Clients connect to each broker individually, so each needs its own Service.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $number }}-external
  labels: {{- include "barnabas.labels" $ | nindent 4 }}
  {{- with $external.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $type }}
  # A broker may lead partitions while its startup probe still waits for other replicas to catch up.
  publishNotReadyAddresses: true
  selector: {{- include "barnabas.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $number }}
  ports:
    - name: kafka
      port: {{ $port }}
      targetPort: 19092
      {{- if eq $type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
    {{- if $external.firstZooKeeperPort }}
    - name: zookeeper
      port: {{ $zookeeper }}
      targetPort: 2181
      {{- if eq $type "NodePort" }}
      nodePort: {{ $zookeeper }}
      {{- end }}
    {{- end }}
{{- end }}
{{- end }}
