apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "barnabas.name" . }}
  {{- /* The jobs of resize.yaml read these. kubectl scale does not change the number. */}}
  {{- $annotations := dict "barnabas/brokers" (toString (int .Values.replicas)) }}
  {{- if not .Values.standalone }}{{ $_ := set $annotations "barnabas/pod-template" (include "barnabas.podTemplateHash" .) }}{{ end }}
  {{- include "barnabas.metadata" (list . $annotations) | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "barnabas.name" . }}-nodes
  podManagementPolicy: Parallel # a quorum forms when a majority is there
  selector:
    matchLabels: {{- include "barnabas.selector" . | nindent 6 }}
  template: {{- include "barnabas.podTemplate" . }}
{{- define "barnabas.podTemplateHash" }}{{ include "barnabas.podTemplate" . | fromYaml | toJson | sha256sum | trunc 16 }}{{ end }}
{{- define "barnabas.podTemplate" }}
    metadata:
      labels: {{- mergeOverwrite (include "barnabas.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations: {{- merge dict (.Values.podAnnotations | default dict) (dict "kubectl.kubernetes.io/default-container" "broker") | toYaml | nindent 8 }}
    spec:
      {{- include "barnabas.podSettings" (list . dict) | nindent 6 }}
      terminationGracePeriodSeconds: 900 # barnabas.shutdown.wait.ms, and time to stop
      automountServiceAccountToken: false
      {{- with include "barnabas.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- if or (include "barnabas.prepares" .) (include "barnabas.volumeContainer" .) }}
      initContainers:
        {{- if include "barnabas.prepares" . }}
        {{- include "barnabas.prepareContainer" . | nindent 8 }}
        {{- end }}
        {{- with include "barnabas.volumeContainer" . }}
        {{- . | nindent 8 }}
        {{- end }}
      {{- end }}
      containers:
        - name: broker
          {{- include "barnabas.nodeContainer" . | nindent 10 }}
          ports:
            - name: clients
              containerPort: {{ .Values.listener.port }}
            - name: controller
              containerPort: 9093
            - name: metrics
              containerPort: 9644
            {{- if (.Values.security).enabled }}
            - name: replication
              containerPort: 9091
            {{- end }}
            {{- if (.Values.external).type }}
            - name: external
              containerPort: 9094
            {{- end }}
            {{- range $name, $port := merge (include "barnabas.httpPorts" . | fromYaml) (include "barnabas.furtherPorts" . | fromYaml) }}
            - name: {{ $name }}
              containerPort: {{ $port }}
            {{- end }}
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
      {{- $volumes := print (include "barnabas.volumes" .) (include "barnabas.prepareVolumes" .) | fromYamlArray }}
      {{- /* The mode is 0440: security.profile=strict rejects a key that every user can read. */}}
      {{- with include "barnabas.keyFiles" . | fromYamlArray }}{{ $volumes = append $volumes (dict "name" "keys" "projected" (dict "defaultMode" 288 "sources" .)) }}{{ end }}
      {{- with concat $volumes (.Values.extraVolumes | default list) }}
      volumes: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
      {{- else if (.Values.racks).enabled }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.racks.nodeLabel | default "topology.kubernetes.io/zone" | quote }}
          maxSkew: 1
          minDomains: {{ .Values.racks.minimum | default 3 | int }} # a zone still counts when its last node is deleted
          whenUnsatisfiable: DoNotSchedule # a volume keeps its pod in the first zone for good
          labelSelector:
            matchLabels: {{- include "barnabas.selector" . | nindent 14 }}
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
{{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        annotations: # a claim has the labels of the selector, so Argo CD can take it for a part of the release that has gone
          argocd.argoproj.io/sync-options: Prune=false,Delete=false
          {{- /*
          Without hooks, no job would drain the brokers that go. Kubernetes rejects any change of this section, and so another number of replicas.
          */}}
          {{- if not (or .Values.standalone (include "barnabas.runsHooks" .)) }}
          barnabas/fixed-replicas: {{ int .Values.replicas | quote }}
          {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ ternary "" . (eq . "-") | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "barnabas.value" .Values.persistence.size | quote }}
