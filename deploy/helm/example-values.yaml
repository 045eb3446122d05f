# A complete example of the chart's values: three brokers with security, encryption at rest, an object store and monitoring.
# "Install a production cluster" in docs/guides/kubernetes.md creates the three Secrets that it names, and installs it.
# barnabas/values.yaml explains all values.

replicas: 3

# Examples, not recommendations. persistence.size is hard to change later.
resources:
  requests: {cpu: "2", memory: 4Gi}
  limits: {memory: 4Gi}
persistence:
  size: 100Gi

# The Kubernetes nodes need the label topology.kubernetes.io/zone, with three zones. Otherwise pods stay Pending.
racks:
  enabled: true

# TLS, SCRAM-SHA-512, ACLs and an audit log.
security:
  enabled: true

# All topics are encrypted. If the key is lost, the records are lost.
encryption:
  secretName: barnabas-key

# For tiered topics and for a restore. Each cluster needs its own prefix.
objectStore:
  url: s3://kafka/production
  region: eu-west-1
  credentialsSecretName: barnabas-store

console:
  port: 9645

# Prometheus authenticates as the user prometheus. podMonitor needs the Prometheus operator.
metrics:
  port: 9646
podMonitor:
  enabled: true
  loginSecretName: barnabas-prometheus
networkPolicy:
  monitoring:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}

declared:
  topics:
    - name: shop.orders
      partitions: 10
      config: {remote.storage.enable: true, local.retention.ms: 1d, retention.ms: 365d}
  users:
    - {name: shop} # the chart generates the password, in the Secret barnabas-user-shop
    - {name: prometheus, passwordSecretName: barnabas-prometheus}
  acls:
    - {principal: "User:shop", preset: producer, topics: [shop.*]}
    - {principal: "User:shop", preset: consumer, topics: [shop.*], groups: [shop.*]}
    - {principal: "User:prometheus", operations: [Describe], cluster: true}
