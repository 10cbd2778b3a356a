# Number of brokers, at least 3. A cluster of 3 tolerates one failure.
replicas: 3

image:
  # `make dist` writes the image to a file: push it to your registry, or load it onto the Kubernetes nodes.
  repository: barnabas
  # Defaults to the chart's appVersion.
  tag: ""
  # Always, IfNotPresent or Never. Empty selects the default of Kubernetes.
  pullPolicy: ""
  # Names of image pull Secrets.
  pullSecrets: []

storage:
  # Volume size per broker. To change it later, see "Grow the volumes" in the Kubernetes guide.
  size: 20Gi
  # StorageClass. Empty selects the cluster's default.
  class: ""

# A broker sizes its buffers and its Go memory limit from limits.memory or, without that, from requests.memory
# (at least 128Mi). barnabas.memory.limit.bytes in config overrides both.
resources:
  requests:
    cpu: 250m
    memory: 512Mi

# server.properties keys, for example num.partitions: 6. A change triggers a rolling restart.
# Lists are joined with commas (super.users with semicolons), and the keys of nested maps with dots.
config: {}

# Keys for single brokers, by pod ordinal, for example "2": {barnabas.token: ...}. They override config.
# A change restarts nothing: delete the pod to apply it.
perBroker: {}

# Ordinals of the pods that start without a broker, so that `kubectl exec` can work on their data.
# A change restarts nothing: delete the pod to apply it.
maintenance: []

updates:
  # RollingUpdate, or OnDelete to update a pod only when you delete it.
  strategy: RollingUpdate
  # Makes Kubernetes pause a rolling update while any broker is not ready. Needs Kubernetes 1.30 and permission to
  # create a ValidatingAdmissionPolicy. Without it, only `helm upgrade` checks the pods, and only when it starts.
  admissionPolicy: false

# The first SCRAM user. It is created only while the cluster has none.
initialUser:
  # Name of a Secret with the password. Setting it enables the user.
  existingSecret: ""
  passwordKey: password
  name: admin

# Access from outside Kubernetes, through a listener named EXTERNAL and one Service per broker.
external:
  # Setting hosts enables it. NodePort: one name or address that leads to the Kubernetes nodes, or one per broker.
  # LoadBalancer: one DNS name per broker, which you point at that broker's load balancer.
  hosts: []
  # NodePort or LoadBalancer.
  type: NodePort
  # Broker n is reached on firstPort + n.
  firstPort: 31092
  # Security protocol of the listener. PLAINTEXT has no authentication; the others need ssl.* or sasl.* keys in config.
  protocol: PLAINTEXT
  # For example 31181: also exposes the ZooKeeper ports, and directs all ZooKeeper-based consumers to the external listener.
  # If any listener uses TLS or SASL, zookeeper.set.acl then defaults to true.
  firstZooKeeperPort: 0
  # Annotations of the Services.
  annotations: {}

# A PodMonitor for the Prometheus Operator. With an authorizer, Prometheus needs Describe on the cluster.
podMonitor:
  enabled: false
  # Name of a Secret with the keys "username" and "password" of a SCRAM or PLAIN user.
  existingSecret: ""
  # The endpoint's tlsConfig, in the operator's format. Setting it selects HTTPS, which needs a key store in config.
  tlsConfig: {}
  # Labels by which Prometheus selects the PodMonitor.
  labels: {}

# Name of a Secret with certificates or keytabs, mounted at /etc/barnabas/files.
files: ""

# While false, the first three brokers bootstrap the cluster, and a broker that loses its volume cannot rejoin.
# Set it to true once all brokers are ready. A broker with an empty volume then replaces its predecessor
# and replicates the data from the others.
founded: false

# Shared secret with which the initial brokers authenticate each other. If empty, the chart generates and keeps one.
# Without cluster access (Argo CD, `helm template`) every rendering would generate a new one, so set existingSecret,
# or this value to at least 32 random characters. It cannot be changed later.
secret: ""
# Name of a Secret whose key "secret" replaces the value above.
existingSecret: ""

# Spreads the pods over zones, and sets broker.rack to the zone. Creates a ClusterRole that may get nodes.
rack:
  enabled: false
  nodeLabel: topology.kubernetes.io/zone
  # ScheduleAnyway permits an uneven spread, which existing volumes may require.
  whenUnsatisfiable: DoNotSchedule

# Fields of the pod specification.
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
# Replaces the spread over nodes and zones. maxSkew defaults to 1, and labelSelector to this release's pods.
topologySpreadConstraints: []

serviceAccount:
  # rack.enabled also creates one, unless name is set.
  create: false
  # Defaults to the name of the StatefulSet if the account is created, and otherwise to the namespace's default account.
  name: ""
  annotations: {}

# Annotations of the StatefulSet.
annotations: {}
podAnnotations: {}
podLabels: {}
service:
  # Annotations of the bootstrap Service.
  annotations: {}

# Overrides fields of the pod's security context. runAsUser, runAsGroup and fsGroup are 7946 and can be any other ID.
podSecurityContext: {}
# Omits those three IDs, for platforms such as OpenShift that assign them.
platformAssignsUID: false
# Overrides fields of the containers' security context, which has a read-only root and no capabilities.
securityContext: {}

# Additions to the broker's container and pod, in the format of Kubernetes.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
