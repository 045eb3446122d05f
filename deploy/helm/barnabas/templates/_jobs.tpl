{{/* Not empty under Helm and Argo CD, which tell the chart the kinds of the cluster, and run its hooks. A plain helm template does neither. */}}
{{- define "barnabas.runsHooks" -}}
{{ if .Capabilities.APIVersions.Has "apps/v1/StatefulSet" }}true{{ end }}
{{- end -}}

{{/*
The name of a job that must run again when the values change. The argument is a list of the root and the end of the name. kubectl apply
neither repeats nor changes a job, so there the name has a hash.
*/}}
{{- define "barnabas.repeatedJobName" -}}
{{- $root := first . }}{{ $name := include "barnabas.name" $root -}}
{{- if include "barnabas.runsHooks" $root }}{{ $name }}-{{ last . -}}
{{- else }}{{ trunc 46 $name }}-{{ last . }}-{{ list $name $root.Values $root.Chart.Version $root.Chart.AppVersion | toJson | sha256sum | trunc 8 }}{{ end -}}
{{- end -}}

{{/* The annotations of a hook. The argument is a list of the events and the weight. Argo CD reads them too. */}}
{{- define "barnabas.hook" -}}
helm.sh/hook: {{ first . }}
helm.sh/hook-weight: {{ last . | quote }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end -}}

{{/* The annotations of a job, with the same argument. Helm prints the log of a failure. */}}
{{- define "barnabas.jobHook" -}}
{{ include "barnabas.hook" . }}
helm.sh/hook-output-log-policy: hook-failed
{{- end -}}

{{/* The account of jobs, which exists while they run. The argument is a list of the root, its name, the events, and its rules. */}}
{{- define "barnabas.hookAccount" -}}
{{- $root := first . }}{{ $name := index . 1 }}
{{- $metadata := include "barnabas.metadata" (list $root (include "barnabas.hook" (list (index . 2) -20) | fromYaml)) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  {{- $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  {{- $metadata | nindent 2 }}
rules: {{- toYaml (slice . 3) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ $root.Release.Namespace | quote }}}
{{- end -}}

{{- define "barnabas.jobPodMetadata" -}}
labels: {{- mergeOverwrite (include "barnabas.jobSelector" . | fromYaml) (.Values.commonLabels | default dict) ((.Values.jobs).podLabels | default dict) | toYaml | nindent 2 }}
{{- with (.Values.jobs).podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* What the containers of jobs have in common. They are small, so that they fit beside brokers that fill their nodes. */}}
{{- define "barnabas.jobContainer" -}}
{{- $small := dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "memory" "512Mi") -}}
{{ set (include "barnabas.container" . | fromYaml) "resources" ((.Values.jobs).resources | default $small) | toYaml }}
{{- end -}}

{{/*
A job that runs commands against the cluster, with the brokers' permissions. The argument is a map: root, name, hook, weight, retries, steps
(commands, which run in their order), and optionally volumes, mounts, env, account, and isEarly. An early job runs before the other
objects of the release are created, so its pod does not wait for Secrets and ConfigMaps. A job with a transientName has that name, is
removed when it has succeeded, and retries for a day.

With security.enabled it logs in as barnabas-job, on the client listener and at the schema registry. Otherwise it has the brokers' settings.
*/}}
{{- define "barnabas.adminJob" -}}
{{- $job := . -}}
{{- with .root -}}
{{- $env := list -}}
{{- $volumes := $job.volumes | default list -}}
{{- $mounts := $job.mounts | default list -}}
{{- $isSecure := (.Values.security).enabled -}}
{{- $bootstrap := dict "name" "BARNABAS_BOOTSTRAP" "value" (printf "%s.%s.svc.%s:%d" (include "barnabas.name" .) .Release.Namespace .Values.clusterDomain (int .Values.listener.port)) -}}
{{- if $isSecure -}}
{{- $env = list $bootstrap (dict "name" "BARNABAS_COMMAND_CONFIG" "value" "/run/barnabas/client.properties") -}}
{{- $volumes = concat $volumes (list
  (dict "name" "prepared" "emptyDir" (dict "medium" "Memory" "sizeLimit" "1Mi"))
  (dict "name" "logins" "secret" (dict "secretName" (print (include "barnabas.name" .) "-job")))
  (dict "name" "trust" "secret" (dict "secretName" (include "barnabas.trustSecret" .) "items" (list (dict "key" "ca.crt" "path" "ca.crt"))))) -}}
{{- $mounts = concat $mounts (list (dict "name" "prepared" "mountPath" "/run/barnabas") (dict "name" "trust" "mountPath" "/etc/barnabas/tls")) -}}
{{- else -}}
{{- $env = include "barnabas.environment" (dict "isJob" true "Values" .Values "Release" .Release "Chart" .Chart) | fromYamlArray -}}
{{- $env = prepend $env (dict "name" "KAFKA_NODE_ID" "value" "1000000") -}} {{- /* of no broker */ -}}
{{- if not (include "barnabas.hasVoters" .) }}{{ $env = append $env $bootstrap }}{{ end -}} {{- /* its settings name no other node */ -}}
{{- $volumes = concat $volumes (include "barnabas.volumes" . | fromYamlArray) -}}
{{- $mounts = concat $mounts (include "barnabas.volumeMounts" . | fromYamlArray) -}}
{{- end -}}
{{- if $job.isEarly -}}
{{- $sources := list -}}
{{- range $env }}{{ $sources = concat $sources (list (.valueFrom).secretKeyRef (.valueFrom).configMapKeyRef) }}{{ end -}}
{{- range $volumes }}{{ range prepend ((.projected).sources | default list) . }}{{ $sources = concat $sources (list .secret .configMap) }}{{ end }}{{ end -}}
{{- range compact $sources }}{{ $_ := set . "optional" true }}{{ end -}}
{{- end -}}
{{- $common := merge (include "barnabas.jobContainer" . | fromYaml) (dict "env" (concat $env ($job.env | default list)) "volumeMounts" $mounts) -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $job.transientName | default (printf "%s-%s" (include "barnabas.name" .) $job.name) }}
  {{- include "barnabas.metadata" (list . (include "barnabas.jobHook" (list $job.hook $job.weight) | fromYaml)) | nindent 2 }}
spec:
  {{- if $job.transientName }}
  ttlSecondsAfterFinished: 0
  activeDeadlineSeconds: 86400
  backoffLimit: 1000
  {{- else }}
  backoffLimit: {{ $job.retries }}
  podFailurePolicy: # a rejected change is not retried
    rules: [{action: FailJob, onExitCodes: {operator: In, values: [78]}}]
  {{- end }}
  template:
    metadata: {{- include "barnabas.jobPodMetadata" . | nindent 6 }}
    spec:
      {{- include "barnabas.podSettings" (list . .Values.jobs) | nindent 6 }}
      restartPolicy: {{ if $job.transientName }}OnFailure{{ else }}Never{{ end }} # the log of a failure stays
      automountServiceAccountToken: {{ not (empty $job.account) }}
      {{- with $job.account }}
      serviceAccountName: {{ . }}
      {{- end }}
      {{- if or $isSecure (initial $job.steps) }}
      initContainers:
        {{- if $isSecure }}
        - name: prepare
          {{- include "barnabas.jobContainer" . | nindent 10 }}
          command: [barnabas, kubernetes, prepare-pod, /run/barnabas, --secrets=/etc/barnabas/logins]
          env:
            - name: BARNABAS_CLIENT_PROPERTIES
              value: |
                security.protocol=SASL_SSL
                ssl.truststore.type=PEM
                ssl.truststore.location=/etc/barnabas/tls/ca.crt
                sasl.mechanism=SCRAM-SHA-256
                sasl.jaas.config={{ include "barnabas.login" (list "barnabas-job" "${password}") }}
          volumeMounts:
            - name: prepared
              mountPath: /run/barnabas
            - name: logins
              mountPath: /etc/barnabas/logins
              readOnly: true
        {{- end }}
        {{- range $i, $command := initial $job.steps }}
        {{- list (merge (dict "name" (print "step-" $i) "command" $command) $common) | toYaml | nindent 8 }}
        {{- end }}
      {{- end }}
      containers: {{- list (merge (dict "name" $job.name "command" (last $job.steps)) $common) | toYaml | nindent 8 }}
      {{- with $volumes }}
      volumes: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end -}}
{{- end -}}
