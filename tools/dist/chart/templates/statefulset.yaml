{{- $name := include "barnabas.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # The first three brokers need each other to start. Updates still roll one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "barnabas.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "barnabas.selector" . | nindent 8 }}
      annotations:
        # Restarts the brokers when the configuration changes.
        checksum/config: {{ toJson (list .Values.config .Values.external) | sha256sum }}
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Allows time for a controlled shutdown.
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 7946
        runAsGroup: 7946
        fsGroup: 7946
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
      {{- range . }}
        - name: {{ . }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "barnabas.selector" . | nindent 14 }}
      containers:
        - name: barnabas
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default (.Chart.AppVersion | replace "+" "-") }}"
          args: [server, --config, /etc/barnabas/config/$(POD_NAME).properties]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- $resources := .Values.resources | default dict }}
            {{- if and ($resources.requests).memory (not ($resources.limits).memory) (not (hasKey .Values.config "barnabas.memory.limit.bytes")) }}
            # There is no cgroup limit to detect, so stay within the request.
            - name: BARNABAS_MEMORY_LIMIT_BYTES
              valueFrom:
                resourceFieldRef:
                  resource: requests.memory
                  divisor: "1"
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
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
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
