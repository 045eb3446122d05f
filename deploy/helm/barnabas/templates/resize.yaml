{{- /*
Fewer brokers: a job empties those that go before Kubernetes stops them, and another one has the cluster forget them afterwards.
Without access to the cluster (helm template, Argo CD) there are no jobs: docs/guides/kubernetes.md has the commands.
*/ -}}
{{- $running := int (include "barnabas.running" .) }}
{{- $replicas := int .Values.replicas }}
{{- if and (ge $running 3) (lt $replicas 3) }}
{{- fail (printf "a cluster of %d brokers keeps three at least, which have the metadata: replicas=%d is too few" $running $replicas) }}
{{- end }}
{{- if and (gt $running $replicas) (gt $replicas 0) }}
{{- $root := . }}
{{- range $hook, $command := dict "pre-upgrade" "drain" "post-upgrade" "remove" }}
{{- with $root }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "barnabas.name" . }}-{{ $command }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 20
  template:
    metadata:
      labels: {{- include "barnabas.jobSelector" . | nindent 8 }}
    spec:
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      restartPolicy: OnFailure
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        {{- include "barnabas.podSecurityContext" . | nindent 8 }}
      containers:
        - name: {{ $command }}
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [barnabas, cluster, {{ $command }}{{ range $id := untilStep $replicas $running 1 }}, "{{ $id }}"{{ end }}, --execute, --wait, 24h]
          env:
            - name: KAFKA_NODE_ID # of no broker
              value: "1000000"
            {{- include "barnabas.environment" . | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- include "barnabas.securityContext" . | nindent 12 }}
          {{- with include "barnabas.volumeMounts" . | trim }}
          volumeMounts: {{- . | nindent 12 }}
          {{- end }}
      {{- with include "barnabas.volumes" . | trim }}
      volumes: {{- . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
