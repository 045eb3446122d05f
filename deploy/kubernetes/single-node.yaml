---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: barnabas
  labels:
    app.kubernetes.io/name: barnabas
    app.kubernetes.io/instance: "barnabas"
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: barnabas
      app.kubernetes.io/instance: "barnabas"
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: barnabas
  labels:
    app.kubernetes.io/name: barnabas
    app.kubernetes.io/instance: "barnabas"
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: barnabas
      app.kubernetes.io/instance: "barnabas"
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: clients
        - port: controller
        - port: replication
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: barnabas
              app.kubernetes.io/instance: "barnabas"
    - ports:
        - port: clients
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: barnabas-job
              app.kubernetes.io/instance: "barnabas"
    - ports:
        - port: clients
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: barnabas-secrets
  labels:
    app.kubernetes.io/name: barnabas
    app.kubernetes.io/instance: "barnabas"
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-20"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: barnabas-secrets
  labels:
    app.kubernetes.io/name: barnabas
    app.kubernetes.io/instance: "barnabas"
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-20"
rules:
  - apiGroups:
    - ""
    resources:
    - secrets
    verbs:
    - create
  - apiGroups:
    - ""
    resources:
    - persistentvolumeclaims
    - pods
    verbs:
    - get
  - apiGroups:
    - apps
    resourceNames:
    - barnabas
    resources:
    - statefulsets
    verbs:
    - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: barnabas-secrets
  labels:
    app.kubernetes.io/name: barnabas
    app.kubernetes.io/instance: "barnabas"
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-20"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: barnabas-secrets}
subjects:
  - {kind: ServiceAccount, name: barnabas-secrets, namespace: "default"}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: barnabas-secrets-a2ed09ab
  labels:
    app.kubernetes.io/name: barnabas
    app.kubernetes.io/instance: "barnabas"
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    helm.sh/hook-weight: "-10"
spec:
  podFailurePolicy: # a rejection is not retried
    rules: [{action: FailJob, onExitCodes: {operator: In, values: [78]}}]
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: barnabas
        app.kubernetes.io/name: barnabas-job
    spec:
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      restartPolicy: Never
      serviceAccountName: barnabas-secrets
      containers:
        - name: secrets
          image: barnabas:0.1.0-minimal
          imagePullPolicy: IfNotPresent
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command: [barnabas, kubernetes, create-secrets]
          args:
            - --random=barnabas-admin/password
            - --random=barnabas-node/password
            - --random=barnabas-job/password
            - --key=barnabas-audit
            - --secure=barnabas
            - --beside-pods
            - --authority=barnabas-ca
            - --label=barnabas/cluster=barnabas
---
# Clients bootstrap here.
apiVersion: v1
kind: Service
metadata:
  name: barnabas
  labels:
    app.kubernetes.io/name: barnabas
    app.kubernetes.io/instance: "barnabas"
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  selector:
    app.kubernetes.io/name: barnabas
    app.kubernetes.io/instance: "barnabas"
  ports:
    - name: clients
      port: 9092
      targetPort: clients
---
# Gives each broker a name, also before it is ready: the metadata quorum needs that.
apiVersion: v1
kind: Service
metadata:
  name: barnabas-nodes
  labels:
    app.kubernetes.io/name: barnabas
    app.kubernetes.io/instance: "barnabas"
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: barnabas
    app.kubernetes.io/instance: "barnabas"
  ports:
    - name: clients
      port: 9092
    - name: controller
      port: 9093
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: barnabas
  labels:
    app.kubernetes.io/name: barnabas
    app.kubernetes.io/instance: "barnabas"
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    barnabas/brokers: "1"
spec:
  replicas: 1
  serviceName: barnabas-nodes
  podManagementPolicy: Parallel # a quorum forms when a majority is there
  selector:
    matchLabels:
      app.kubernetes.io/name: barnabas
      app.kubernetes.io/instance: "barnabas"
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: barnabas
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: barnabas
        app.kubernetes.io/version: 0.1.0
      annotations:
        kubectl.kubernetes.io/default-container: broker
    spec:
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 900 # barnabas.shutdown.wait.ms, and time to stop
      automountServiceAccountToken: false
      initContainers:
        - name: prepare
          image: "barnabas:0.1.0-minimal"
          imagePullPolicy: IfNotPresent
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command: [barnabas, kubernetes, prepare-pod, /run/barnabas]
          args:
            - --index=$(POD_INDEX)
            - --node=$(NODE_NAME)
            - --secrets=/etc/barnabas/logins
            - --optional-secret=previous-cluster-secret
            - --authority=/etc/barnabas/authority
            - --certificate-host=$(POD_NAME).barnabas-nodes.default.svc.cluster.local
            - --certificate-host=barnabas
            - --certificate-host=barnabas.default
            - --certificate-host=barnabas.default.svc
            - --certificate-host=barnabas.default.svc.cluster.local
            - --certificate-host=barnabas-console
            - --certificate-host=barnabas-console.default
            - --certificate-host=barnabas-console.default.svc
            - --certificate-host=barnabas-console.default.svc.cluster.local
            - --certificate-host=barnabas-http
            - --certificate-host=barnabas-http.default
            - --certificate-host=barnabas-http.default.svc
            - --certificate-host=barnabas-http.default.svc.cluster.local
            - --certificate-host=barnabas-metrics
            - --certificate-host=barnabas-metrics.default
            - --certificate-host=barnabas-metrics.default.svc
            - --certificate-host=barnabas-metrics.default.svc.cluster.local
            - --certificate-host=localhost
          env:
            - name: NODE_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.hostIP
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: POD_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          volumeMounts:
            - name: prepared
              mountPath: /run/barnabas
            - name: logins
              mountPath: /etc/barnabas/logins
              readOnly: true
            - name: authority
              mountPath: /etc/barnabas/authority
              readOnly: true
      containers:
        - name: broker
          image: "barnabas:0.1.0-minimal"
          imagePullPolicy: IfNotPresent
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: BARNABAS_AS_NODE # barnabas commands in the pod connect as the broker
              value: env
            - name: KAFKA_ADVERTISED_LISTENERS
              value: "CLIENTS://$(POD_NAME).barnabas-nodes.$(POD_NAMESPACE).svc.cluster.local:9092,REPLICATION://$(POD_NAME).barnabas-nodes.default.svc.cluster.local:9091"
            - name: KAFKA_AUTHORIZER_CLASS_NAME
              value: "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
            - name: KAFKA_BARNABAS_ADMIN_LISTENER
              value: ":9644"
            - name: KAFKA_BARNABAS_ADMIN_PROBES_ONLY
              value: "true"
            - name: KAFKA_BARNABAS_AUDIT_KEY_FILE
              value: "/etc/barnabas/keys/audit.key"
            - name: KAFKA_BARNABAS_AUDIT_LOG_FILE
              value: "/var/lib/barnabas/audit.log"
            - name: KAFKA_BARNABAS_AUDIT_LOG_MAX_BYTES
              value: "1073741824"
            - name: KAFKA_BARNABAS_HTTP_LOGIN_LISTENER
              value: "CLIENTS"
            - name: KAFKA_BARNABAS_MACHINE
              value: "$(NODE_NAME)"
            - name: KAFKA_BARNABAS_NODE_PRINCIPALS
              value: "User:barnabas-node"
            - name: KAFKA_BARNABAS_SCRAM_USERS
              value: "SCRAM-SHA-512=[name=admin,password=${pod:/run/barnabas:admin-password}];SCRAM-SHA-512=[name=barnabas-node,password=${pod:/run/barnabas:node-password}];SCRAM-SHA-256=[name=barnabas-job,password=${pod:/run/barnabas:job-password}]"
            - name: KAFKA_CONFIG_PROVIDERS
              value: "pod"
            - name: KAFKA_CONFIG_PROVIDERS_POD_CLASS
              value: "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
            - name: KAFKA_CONFIG_PROVIDERS_POD_PARAM_ALLOWED_PATHS
              value: "/run/barnabas"
            - name: KAFKA_DEFAULT_REPLICATION_FACTOR
              value: "1"
            - name: KAFKA_INTER_BROKER_LISTENER_NAME
              value: "REPLICATION"
            - name: KAFKA_LISTENER_NAME_CLIENTS_SASL_ENABLED_MECHANISMS
              value: "SCRAM-SHA-512,SCRAM-SHA-256"
            - name: KAFKA_LISTENER_NAME_CLIENTS_SCRAM___SHA___256_SASL_JAAS_CONFIG
              value: "org.apache.kafka.common.security.scram.ScramLoginModule required;"
            - name: KAFKA_LISTENER_NAME_CLIENTS_SCRAM___SHA___512_SASL_JAAS_CONFIG
              value: "org.apache.kafka.common.security.scram.ScramLoginModule required;"
            - name: KAFKA_LISTENER_NAME_REPLICATION_SCRAM___SHA___512_SASL_JAAS_CONFIG
              value: "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"barnabas-node\" password=\"${pod:/run/barnabas:node-password}\";"
            - name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP
              value: "CLIENTS:SASL_SSL,REPLICATION:SASL_SSL"
            - name: KAFKA_LISTENERS
              value: "CLIENTS://:9092,REPLICATION://:9091"
            - name: KAFKA_LOG_DIRS
              value: "/var/lib/barnabas/data"
            - name: KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR
              value: "1"
            - name: KAFKA_SASL_ENABLED_MECHANISMS
              value: "SCRAM-SHA-512"
            - name: KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL
              value: "SCRAM-SHA-512"
            - name: KAFKA_SECURITY_PROFILE
              value: "strict"
            - name: KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR
              value: "1"
            - name: KAFKA_SSL_CLIENT_AUTH
              value: "none"
            - name: KAFKA_SSL_KEYSTORE_LOCATION
              value: "/run/barnabas/tls-combined.pem"
            - name: KAFKA_SSL_KEYSTORE_TYPE
              value: "PEM"
            - name: KAFKA_SSL_TRUSTSTORE_LOCATION
              value: "/run/barnabas/ca.crt"
            - name: KAFKA_SSL_TRUSTSTORE_TYPE
              value: "PEM"
            - name: KAFKA_SUPER_USERS
              value: "User:admin;User:barnabas-node;User:barnabas-job"
            - name: KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR
              value: "1"
          volumeMounts:
            - name: data
              mountPath: /var/lib/barnabas
            - name: prepared
              mountPath: /run/barnabas
              readOnly: true
            - name: keys
              mountPath: /etc/barnabas/keys
              readOnly: true
          ports:
            - name: clients
              containerPort: 9092
            - name: controller
              containerPort: 9093
            - name: metrics
              containerPort: 9644
            - name: replication
              containerPort: 9091
          startupProbe: # recovery after a crash may take long; the process responds during it
            httpGet:
              path: /livez
              port: metrics
            failureThreshold: 60
            periodSeconds: 1
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
            timeoutSeconds: 10 # a restart does not help a broker on an overloaded node
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 5
      volumes:
        - emptyDir:
            medium: Memory
            sizeLimit: 1Mi
          name: prepared
        - name: logins
          projected:
            sources:
            - secret:
                items:
                - key: password
                  path: admin-password
                name: barnabas-admin
                optional: false
            - secret:
                items:
                - key: password
                  path: node-password
                name: barnabas-node
                optional: false
            - secret:
                items:
                - key: password
                  path: job-password
                name: barnabas-job
                optional: false
        - name: authority
          secret:
            secretName: barnabas-ca
        - name: keys
          projected:
            defaultMode: 288
            sources:
            - secret:
                items:
                - key: key
                  path: audit.key
                name: barnabas-audit
                optional: false
      affinity: # one broker on each machine where that is possible
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: barnabas
                    app.kubernetes.io/instance: "barnabas"
  volumeClaimTemplates:
    - metadata:
        name: data
        annotations: # a claim has the labels of the selector, so Argo CD can take it for a part of the release that has gone
          argocd.argoproj.io/sync-options: Prune=false,Delete=false
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: "10Gi"
