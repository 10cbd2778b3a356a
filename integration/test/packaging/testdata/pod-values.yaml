# Chart values that shape the pods. TestChartPodValues checks the rendering, and `make test-deploy` installs it.
existingSecret: identity
image: {pullPolicy: Never}
initialUser: {existingSecret: first-user}
rack: {enabled: true}
nodeSelector: {pool: brokers}
tolerations: [{key: dedicated, operator: Exists}]
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector: {matchLabels: {team: data}}
priorityClassName: system-cluster-critical
serviceAccount: {create: true, name: brokers, annotations: {role: backups}}
annotations: {owner: data}
podAnnotations: {prometheus.io/scrape: "false"}
podLabels: {team: data}
service: {annotations: {scope: internal}}
platformAssignsUID: true
podSecurityContext: {runAsGroup: 0}
securityContext: {readOnlyRootFilesystem: false}
extraEnv: [{name: BARNABAS_LOG_FORMAT, value: json}]
extraVolumes: [{name: scratch, emptyDir: {}}]
extraVolumeMounts: [{name: scratch, mountPath: /tmp}]
