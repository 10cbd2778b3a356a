{{- /* The pod template. Any change to its text restarts the brokers. */}}
{{- define "barnabas.pod" }}
{{- $name := include "barnabas.name" . }}
{{- $rack := (.Values.rack).enabled }}
{{- $zoneLabel := (.Values.rack).nodeLabel | default "topology.kubernetes.io/zone" }}
{{- $selector := include "barnabas.selector" . | fromYaml }}
{{- $annotations := dict "prometheus.io/scrape" "true" "prometheus.io/port" "8080" }}
{{- $annotations = mergeOverwrite $annotations (.Values.podAnnotations | default dict) }}
{{- /* founded, maintenance and perBroker are left out on purpose: they must be changeable while brokers are down. */}}
{{- $_ := set $annotations "checksum/config" (toJson (list .Values.config .Values.external (include "barnabas.initialUser" .)) | sha256sum) -}}
metadata:
  labels: {{- toYaml (merge (dict) $selector (.Values.podLabels | default dict)) | nindent 4 }}
  annotations: {{- toYaml $annotations | nindent 4 }}
spec:
  {{- with include "barnabas.serviceAccount" . }}
  serviceAccountName: {{ . }}
  {{- end }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  # Allows time for a controlled shutdown.
  terminationGracePeriodSeconds: 90
  securityContext: {{- include "barnabas.podSecurityContext" . | nindent 4 }}
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets:
  {{- range . }}
    - name: {{ . }}
  {{- end }}
  {{- end }}
  {{- range $field := list "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
  {{- with get $.Values $field }}
  {{- toYaml (dict $field .) | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- $spread := list (dict "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" "ScheduleAnyway") }}
  {{- if and $rack (ne $zoneLabel "kubernetes.io/hostname") }}
    {{- $spread = append $spread (dict "topologyKey" $zoneLabel "whenUnsatisfiable" (.Values.rack.whenUnsatisfiable | default "DoNotSchedule")) }}
  {{- else if $rack }}
    {{- $_ := set (first $spread) "whenUnsatisfiable" (.Values.rack.whenUnsatisfiable | default "DoNotSchedule") }}
  {{- end }}
  topologySpreadConstraints:
  {{- range .Values.topologySpreadConstraints | default $spread }}
    - {{ include "barnabas.override" (list (dict "maxSkew" 1 "labelSelector" (dict "matchLabels" $selector)) .) | indent 6 | trim }}
  {{- end }}
  {{- if $rack }}
  initContainers:
    - name: rack
      {{- include "barnabas.container" . | nindent 6 }}
      args: [kubernetes-node-label, $(NODE_NAME), {{ quote $zoneLabel }}, /etc/barnabas/rack/name]
      terminationMessagePolicy: FallbackToLogsOnError
      env:
        - name: NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
      volumeMounts:
        - name: rack
          mountPath: /etc/barnabas/rack
        # Only this container gets credentials for the Kubernetes API.
        - name: api-access
          mountPath: /var/run/secrets/kubernetes.io/serviceaccount
          readOnly: true
  {{- end }}
  containers:
    - name: barnabas
      {{- include "barnabas.container" . | nindent 6 }}
      args: [server, --config, /etc/barnabas/config/$(POD_NAME).properties]
      env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        {{- $resources := .Values.resources | default dict }}
        {{- if and ($resources.requests).memory (not ($resources.limits).memory) (not (hasKey (.Values.config | default dict) "barnabas.memory.limit.bytes")) }}
        # There is no cgroup limit to detect, so stay within the request.
        - name: BARNABAS_MEMORY_LIMIT_BYTES
          valueFrom:
            resourceFieldRef:
              resource: requests.memory
              divisor: "1"
        {{- end }}
        {{- with .Values.existingSecret }}
        - name: BARNABAS_CLUSTER_SECRET
          valueFrom:
            secretKeyRef:
              name: {{ . }}
              key: secret
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - name: admin
          containerPort: 8080
      # A rolling update proceeds when this broker's replicas are back in sync.
      startupProbe:
        httpGet:
          path: /readyz?insync
          port: admin
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 518400 # 30 days: replicating to an empty volume can be slow
      livenessProbe:
        httpGet:
          path: /livez
          port: admin
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet:
          path: /readyz
          port: admin
        periodSeconds: 2
        timeoutSeconds: 5
      volumeMounts:
        - name: data
          mountPath: /var/lib/barnabas
        - name: config
          mountPath: /etc/barnabas/config
          readOnly: true
        {{- if .Values.files }}
        - name: files
          mountPath: /etc/barnabas/files
          readOnly: true
        {{- end }}
        {{- if include "barnabas.initialUser" . }}
        - name: initial-user
          mountPath: /etc/barnabas/initial-user
          readOnly: true
        {{- end }}
        {{- if $rack }}
        - name: rack
          mountPath: /etc/barnabas/rack
          readOnly: true
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: config
      secret:
        secretName: {{ $name }}-config
        defaultMode: 0440
    {{- with .Values.files }}
    - name: files
      secret:
        secretName: {{ . }}
        defaultMode: 0440
    {{- end }}
    {{- if include "barnabas.initialUser" . }}
    - name: initial-user
      secret:
        secretName: {{ .Values.initialUser.existingSecret }}
        defaultMode: 0440
        items:
          - key: {{ .Values.initialUser.passwordKey | default "password" | quote }}
            path: password
    {{- end }}
    {{- if $rack }}
    - name: rack
      emptyDir: {}
    - name: api-access
      projected:
        sources:
          - serviceAccountToken:
              path: token
          - configMap:
              name: kube-root-ca.crt
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}

{{- define "barnabas.podSecurityContext" }}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not .Values.platformAssignsUID }}
  {{- $context = merge $context (dict "runAsUser" 7946 "runAsGroup" 7946 "fsGroup" 7946) }}
{{- end }}
{{- include "barnabas.override" (list $context .Values.podSecurityContext) }}
{{- end }}

{{- /* The fields that all containers share. */}}
{{- define "barnabas.container" }}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default (.Chart.AppVersion | replace "+" "-") }}"
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext: {{- include "barnabas.override" (list $context .Values.securityContext) | nindent 2 }}
{{- end }}

{{- /* Replaces fields of a dict, also with 0 or false, and removes those set to null: (list $defaults $overrides). */}}
{{- define "barnabas.override" }}
{{- $result := index . 0 }}
{{- range $key, $value := index . 1 }}
  {{- if kindIs "invalid" $value }}{{ $_ := unset $result $key }}{{ else }}{{ $_ := set $result $key $value }}{{ end }}
{{- end }}
{{- toYaml $result }}
{{- end }}
