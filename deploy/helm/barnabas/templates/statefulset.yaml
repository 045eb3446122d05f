apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "barnabas.name" . }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "barnabas.name" . }}-nodes
  podManagementPolicy: Parallel # a quorum forms when a majority is there
  selector:
    matchLabels: {{- include "barnabas.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "barnabas.labels" . | nindent 8 }}
    spec:
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      terminationGracePeriodSeconds: 900 # barnabas.shutdown.wait.ms, and time to stop
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        {{- include "barnabas.podSecurityContext" . | nindent 8 }}
      containers:
        - name: broker
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            {{- include "barnabas.environment" . | nindent 12 }}
          ports:
            - name: clients
              containerPort: {{ .Values.listener.port }}
            - name: controller
              containerPort: 9093
            - name: metrics
              containerPort: 9644
            {{- range $name, $port := include "barnabas.httpPorts" . | fromYaml }}
            - name: {{ $name }}
              containerPort: {{ $port }}
            {{- end }}
          startupProbe: # recovery after a crash may take long; the process answers meanwhile
            httpGet:
              path: /livez
              port: metrics
            failureThreshold: 60
            periodSeconds: 1
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 2
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- include "barnabas.securityContext" . | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/barnabas
            {{- with include "barnabas.volumeMounts" . | trim }}
            {{- . | nindent 12 }}
            {{- end }}
      {{- with include "barnabas.volumes" . | trim }}
      volumes: {{- . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.affinity }}
      affinity: {{- toYaml .Values.affinity | nindent 8 }}
      {{- else }}
      affinity: # one broker on each machine where that is possible
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "barnabas.selector" . | nindent 20 }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
