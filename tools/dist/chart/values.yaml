# Number of brokers, at least 3. A cluster of 3 tolerates one failure.
replicas: 3

image:
  # `make dist` writes the image to a file: push it to your registry, or load it onto the Kubernetes nodes.
  repository: barnabas
  # Defaults to the chart's appVersion.
  tag: ""
  # Names of image pull Secrets.
  pullSecrets: []

storage:
  # Volume size per broker.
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
  firstZooKeeperPort: 0
  # Annotations of the Services.
  annotations: {}

# Name of a Secret with certificates or keytabs, mounted at /etc/barnabas/files.
files: ""

# While false, the first three brokers bootstrap the cluster, and a broker that loses its volume cannot rejoin.
# Set it to true once all brokers are ready. A broker with an empty volume then replaces its predecessor
# and replicates the data from the others.
founded: false

# Shared secret with which the initial brokers authenticate each other. If empty, the chart generates and keeps one.
# Set at least 32 random characters if the chart is rendered without cluster access (Argo CD, `helm template`),
# because every rendering would otherwise generate a new one.
secret: ""
