# Brokers in the cluster: 1, or 3 and more. The first three keep the metadata. Topics get three replicas in a cluster. The
# number can be changed with helm upgrade: docs/guides/kubernetes.md.
replicas: 1

# true: a single broker that no other can join, without a secret. For manifests without Helm.
standalone: false

image:
  repository: barnabas
  tag: "" # the chart's appVersion
  pullPolicy: IfNotPresent

# Secrets with the passwords of the registry that the image is pulled from, for example [{name: registry}].
imagePullSecrets: []

# Id of the cluster, the base64 form of a UUID (kafka-storage.sh random-uuid). Empty: derived from
# the release's name and namespace.
clusterId: ""

# A Secret whose key "secret" holds what the brokers of a cluster prove themselves to each other with, 32
# characters or more, and, while it is changed, whose key "previous" holds the old one. Empty: the chart makes one and keeps it. Name one if the chart is rendered
# without access to Kubernetes (helm template, Argo CD): each rendering would make another.
clusterSecretName: ""

# Domain of the Kubernetes cluster.
clusterDomain: cluster.local

# Security protocol of the client listener: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
listener:
  port: 9092
  securityProtocol: PLAINTEXT

# A Secret with the keys tls-combined.pem (private key and certificate chain) and ca.crt, as cert-manager
# writes it with the output format CombinedPEM. The broker reads
# changed certificates without a restart.
tls:
  secretName: ""

# Settings of Apache Kafka's server.properties, for example log.retention.hours: "48".
config: {}

# Settings whose values are in a Secret, and so not in the StatefulSet. They take precedence over config. For example
# barnabas.scram.users: {name: barnabas-admin, key: users}.
# Except for keys that begin with barnabas., a value is read as a line of a properties file: write a backslash as two.
secretConfig: {}

# Directories with files that settings name, such as a keytab. Each has a mountPath and the source of a volume, for example
# {mountPath: /etc/barnabas/kerberos, secret: {secretName: keytab}}. They are read-only.
files: []

# Further environment variables.
env: []

# Ports of the web console, and of the schema registry with the REST API; 0: off. They use HTTPS if tls.secretName is set.
console:
  port: 0
http:
  port: 0

# Metrics name all topics and groups, so other pods get none by default. networkPolicy.monitoring says which pods reach them.
metrics:
  # Port on which a user with Describe on the cluster logs in; 0: off. It uses HTTPS if tls.secretName is set.
  port: 0
  # true: port 9644 serves the metrics without a login. security.profile=strict refuses that.
  anonymous: false

# A larger size later needs more than helm upgrade: see "A disk is full" in docs/guides/operations.md.
persistence:
  size: 10Gi
  storageClassName: ""

resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    memory: 1Gi

# Limits connections to the pods: clients reach the client port, only brokers reach the
# controller port, and monitoring reaches the metrics.
networkPolicy:
  enabled: true
  # Peers that may connect to the client port; empty: all. See NetworkPolicyPeer.
  clients: []
  # Peers that may connect to the ports of console and http; empty: the same as clients.
  web: []
  # Peers that may connect to the ports of the metrics; empty: none. Probes of
  # Kubernetes come from the node and need no entry.
  monitoring: []

# Metrics for the Prometheus operator. It needs networkPolicy.monitoring, and metrics.port or metrics.anonymous.
podMonitor:
  enabled: false
  # With metrics.port: a Secret with the keys username and password, with which Prometheus logs in.
  loginSecretName: ""

nodeSelector: {}
tolerations: []
affinity: {}
