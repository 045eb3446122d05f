# Brokers in the cluster: 1, or 3 and more. The first three keep the metadata. Topics get three replicas in a cluster. The
# number can be changed with helm upgrade: docs/guides/kubernetes.md.
replicas: 1

# true: a single broker that no other can join, without a secret. For manifests without Helm.
standalone: false

# The name of all objects, and the label app.kubernetes.io/instance. Choose it at the installation: another name is another
# cluster, with other volumes. Empty: from the release's name, and RELEASE-ALIAS if this chart is a dependency with an alias.
fullnameOverride: ""

image:
  repository: barnabas
  tag: "" # the chart's appVersion with -minimal. Write a tag that looks like a number in quotes.
  pullPolicy: IfNotPresent

# Secrets with the passwords of the registry that the image is pulled from, for example [{name: registry}].
imagePullSecrets: []

# Id of a new cluster, the base64 form of a UUID (kafka-storage.sh random-uuid). Empty: the brokers choose one at their first
# start. A cluster with data keeps its id. Two clusters with the same id cannot mirror each other.
clusterId: ""

# A Secret whose key "secret" holds what the brokers of a cluster prove themselves to each other with, 32
# characters or more, and, while it is changed, whose key "previous" holds the old one.
# Empty: a job generates it once.
clusterSecretName: ""

# An existing ZooKeeper ensemble keeps the metadata, instead of the first three brokers. Choose it at the installation. It
# excludes encryption, objectStore, restore and recover.
zookeeper:
  # The servers, and a path for this cluster alone, such as zk-1:2181,zk-2:2181,zk-3:2181/kafka. Empty: off.
  connect: ""
  # A Secret whose ca.crt has signed the servers' certificates. Empty: no TLS.
  caSecretName: ""
  # A Secret whose tls-combined.pem has the private key and the certificate chain that all brokers show to ZooKeeper.
  certificateSecretName: ""
  # A Secret whose client.jaas has a section Client, for SASL. With a login or a certificate, the brokers protect their znodes.
  loginSecretName: ""
  # true: the brokers are ready for barnabas migrate leave. docs/guides/kubernetes.md has the steps.
  prepareToLeave: false

# Domain of the Kubernetes cluster.
clusterDomain: cluster.local

# Required. Choose it at the installation: a running cluster cannot change it.
# true: TLS, logins with SCRAM-SHA-512, ACLs, security.profile=strict, an audit log, and a listener for brokers alone. A job
# generates the passwords, and a certificate authority unless tls names a source.
# false: every pod that reaches the brokers may do everything, unless config has security settings of your own.
security:
  enabled:

listener:
  port: 9092
  # PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. Empty: SASL_SSL with security.enabled, otherwise PLAINTEXT.
  securityProtocol: ""

# The brokers' certificate. They read a changed one without a restart.
tls:
  # A Secret with the keys tls-combined.pem (private key and certificate chain) and ca.crt.
  secretName: ""
  # Or an issuer of cert-manager that fills ca.crt, for example {name: company, kind: ClusterIssuer}.
  issuerRef: {}
  # Further names for the certificates of cert-manager or of the chart's own authority, such as that of the console.
  extraHosts: []

# A listener for clients outside Kubernetes, with the security of the one inside.
external:
  # LoadBalancer, NodePort, TLSRoute or Ingress. Empty: off.
  type: ""
  # Clients begin at NAME.DOMAIN, and broker 0 is NAME-0.DOMAIN. TLSRoute, Ingress and a certificate from tls need it.
  # Empty: brokers advertise the address of their load balancer or node.
  domain: ""
  # The port that clients connect to, except with NodePort. 0: 9094 with LoadBalancer, otherwise 443.
  port: 0
  # NodePort: the port at which clients begin. Broker 0 has the next one, and so on.
  nodePort: 30092
  # NodePort without domain: the type of the node's address, such as ExternalIP. Empty: the node's primary address.
  nodeAddressType: ""
  # Of the Services, Ingresses or routes through which clients come in.
  annotations: {}
  # LoadBalancer
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  # TLSRoute: the listeners of Gateways, in the mode Passthrough. Gateway API before 1.5 needs the version v1alpha2.
  parentRefs: []
  tlsRouteVersion: v1
  # Ingress: the class of a controller that passes TLS through.
  ingressClassName: ""
  # Addresses or networks of the proxies, which must then send a header of the PROXY protocol. Every program at such an address
  # can claim to be any client. Empty: off.
  proxyProtocolNetworks: []
  # true: publish this listener, the console or the HTTP APIs although security.profile is not strict.
  allowInsecure: false

# true: a broker's rack is a label of its node, and pods are spread over its values. It needs a ClusterRole that reads nodes.
racks:
  enabled: false
  nodeLabel: topology.kubernetes.io/zone
  # While the nodes have fewer values of the label, no rack gets a second broker: the pod stays Pending. With fewer than three
  # racks, the loss of one can stop all writes.
  minimum: 3

# What a job applies after each installation and upgrade. docs/guides/apply.md describes the entries.
declared:
  topics: []
  # A user has no password here. It is the key "password" of the Secret in passwordSecretName, or else of the generated
  # Secret NAME-user-USER.
  users: []
  acls: []
  quotas: []
  # They need http.port. A version has text, because the job has no schema files.
  schemas: []
  # Dynamic settings for all brokers, such as the list barnabas.tenant.rules.
  cluster: {}
  # KafkaTopic and KafkaUser objects of Strimzi, and the names of the Secrets with their passwords.
  strimzi: []
  secretNames: []
  # Prefixes of names within which the job deletes what is not declared, for example [shop.].
  prune: []
  # Topics and settings whose change may delete records. Empty it again after the upgrade.
  confirm: []

# Settings of Apache Kafka's server.properties, for example log.retention.hours: "48".
config: {}

# Settings whose values are in a Secret, and so not in the StatefulSet. They take precedence over config. For example
# barnabas.scram.users: {name: barnabas-admin, key: users}.
# A broker reads each value from a file, at its start.
secretConfig: {}

# Directories with files that settings name, such as a keytab. Each has a mountPath and the source of a volume, for example
# {mountPath: /etc/barnabas/kerberos, secret: {secretName: keytab}}. They are read-only.
files: []

# Further environment variables.
env: []

# Ports of the web console, and of the schema registry with the REST API; 0: off. They use HTTPS if there is a certificate.
# Each has a Service, NAME-console and NAME-http, of the type ClusterIP, NodePort or LoadBalancer.
console:
  port: 0
  service: {type: ClusterIP, annotations: {}, loadBalancerSourceRanges: []}
http:
  port: 0
  service: {type: ClusterIP, annotations: {}, loadBalancerSourceRanges: []}

# Metrics name all topics and groups, so other pods get none by default. networkPolicy.monitoring says which pods reach them.
metrics:
  # Port on which a user with Describe on the cluster logs in; 0: off. It uses HTTPS if there is a certificate.
  port: 0
  # true: port 9644 serves the metrics without a login. security.profile=strict rejects that.
  anonymous: false
  # The headless Service NAME-metrics.
  service: {annotations: {}}

# A larger size later needs more than helm upgrade: see "Grow a volume" in docs/guides/kubernetes.md.
persistence:
  size: 10Gi
  storageClassName: "" # the default class. "-": no class, for volumes that were made by hand.

# Encryption at rest. The chart generates no key, because you need a copy outside Kubernetes.
encryption:
  # A Secret whose key "key" holds the file of barnabas key create. Empty: off.
  secretName: ""
  # With secretName. false: only the topics that ask for it. A running cluster needs the key with false first.
  allTopics: true

# Where old records and checkpoints go. config takes the other settings barnabas.remote.storage.*.
objectStore:
  # s3://BUCKET/PREFIX. Empty: off.
  url: ""
  # For another server than Amazon's, such as https://s3.example.com:9000.
  endpoint: ""
  region: ""
  # A Secret whose key "credentials" has the form of ~/.aws/credentials. Empty: the role of the service account, or env.
  credentialsSecretName: ""
  # A Secret whose ca.crt has signed the server's certificate.
  caSecretName: ""

# true: a cluster with empty volumes comes back from its object store. The other keys are the flags of barnabas cluster restore.
restore:
  enabled: false
  before: ""
  takeOver: false
  acceptMissing: false
  readOnly: false

# Runs barnabas cluster recover, after most of the first three volumes are lost. docs/guides/kubernetes.md has the steps.
recover:
  # A new word for each recovery. Without node, pods show their metadata instead of starting.
  name: ""
  # The node that keeps its metadata.
  node: -1

# Of each broker.
resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    memory: 1Gi

# The pods of the jobs that run before and after a change.
jobs:
  # Empty: they request 50m and 64Mi, and have a limit of 512Mi.
  resources: {}
  podLabels: {}
  podAnnotations: {}
  # They have the brokers' nodeSelector, tolerations and priorityClassName, unless these keys are set here too.

# Limits connections to the pods: clients reach the client port, only brokers reach the
# controller port, and monitoring reaches the metrics.
networkPolicy:
  enabled: true
  # Peers that may connect to the client port; empty: all. See NetworkPolicyPeer.
  clients: []
  # Peers that may connect to the listener for clients outside; empty: all.
  external: []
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
# Instead of the spreading of racks.enabled.
topologySpreadConstraints: []
priorityClassName: ""

# Of all objects; pods get the labels too. The chart's own labels are rejected.
commonLabels: {}
commonAnnotations: {}
# Of the brokers' pods.
podLabels: {}
podAnnotations: {}

# The Service at which clients inside Kubernetes begin.
service:
  annotations: {}

# The brokers' account. Without a name, the chart makes one if it has annotations or needs permissions.
serviceAccount:
  name: ""
  annotations: {}

# These are merged into contexts that meet the Pod Security Standard "restricted". The chart sets no user id. fsGroup is
# 1000, except on OpenShift, which assigns one.
podSecurityContext: {}
securityContext: {}

# Further volumes of the brokers, which may be written.
extraVolumes: []
extraVolumeMounts: []
