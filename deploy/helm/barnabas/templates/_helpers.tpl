{{/*
Name of all objects. Services, and the labels of a StatefulSet's pods, take letters, digits and dashes, begin with a letter and have at most 63
characters, of which the chart and Kubernetes add up to 13. A name that is longer or has other characters is cut and gets a hash,
so that two releases never share their objects.
*/}}
{{- define "barnabas.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains "barnabas" $name) }}{{ $name = printf "%s-barnabas" $name }}{{ end -}}
{{- if regexMatch "^[a-z][-a-z0-9]{0,48}[a-z0-9]$" $name }}{{ $name -}}
{{- else }}{{ printf "%s-%s" (regexReplaceAll "^[^a-z]" $name "b${0}" | replace "." "-" | trunc 41 | trimSuffix "-") ($name | sha256sum | trunc 8) }}{{ end -}}
{{- end -}}

{{- define "barnabas.selector" -}}
app.kubernetes.io/name: barnabas
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{/* Labels of the pods that empty and remove brokers. No Service selects them. */}}
{{- define "barnabas.jobSelector" -}}
app.kubernetes.io/name: barnabas-job
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "barnabas.labels" -}}
{{ include "barnabas.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* 21 digits and A: the base64 form of 128 bits. */}}
{{- define "barnabas.clusterId" -}}
{{- .Values.clusterId | default (printf "%sA" (printf "%s/%s" .Release.Namespace .Release.Name | sha256sum | trunc 21)) -}}
{{- end -}}

{{- define "barnabas.clusterSecret" -}}
{{ .Values.clusterSecretName | default (printf "%s-cluster" (include "barnabas.name" .)) }}
{{- end -}}

{{- define "barnabas.domain" -}}
{{ include "barnabas.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/*
The controllers: the first three brokers, or the first of fewer. Further brokers have no vote, so more and fewer of them change
nothing for the others.
*/}}
{{- define "barnabas.voters" -}}
{{- $root := . -}}
{{- $voters := list -}}
{{- range $id := until (ternary 3 1 (ge (int .Values.replicas) 3)) -}}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" $id (include "barnabas.name" $root) $id (include "barnabas.domain" $root)) -}}
{{- end -}}
{{- join "," $voters -}}
{{- end -}}

{{/* The variable that sets a key of server.properties, by the rule of the apache/kafka image. */}}
{{- define "barnabas.variable" -}}
KAFKA_{{ . | replace "_" "__" | replace "-" "___" | replace "." "_" | upper }}
{{- end -}}

{{/* A setting as text. Numbers in YAML are floating-point here: 1073741824 would become 1.073741824e+09. */}}
{{- define "barnabas.value" -}}
{{- if and (kindIs "float64" .) (eq (floor .) .) }}{{ int64 . }}{{ else if kindIs "slice" . }}{{ join "," . }}{{ else }}{{ . }}{{ end -}}
{{- end -}}

{{/* How many brokers the release has now, 0 if there is none or if Kubernetes cannot be asked. */}}
{{- define "barnabas.running" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "barnabas.name" .) -}}
{{- if $set }}{{ $set.spec.replicas }}{{ else }}0{{ end -}}
{{- end -}}

{{/*
The HTTP listeners that are on, as a map from the name of the port to its number. The sections may be missing: helm upgrade
--reuse-values keeps the values of an earlier chart.
*/}}
{{- define "barnabas.httpPorts" -}}
{{- range $name, $section := dict "console" .Values.console "http" .Values.http "metrics-login" .Values.metrics }}
{{- with ($section).port }}
{{ $name }}: {{ int . }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The volumes with files that settings name, and their mounts. Brokers and jobs have the same ones. */}}
{{- define "barnabas.volumes" -}}
{{- with .Values.tls.secretName }}
- name: tls
  secret:
    secretName: {{ . }}
{{- end }}
{{- range $i, $file := .Values.files }}
- name: files-{{ $i }}
  {{- omit $file "mountPath" | toYaml | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "barnabas.volumeMounts" -}}
{{- if .Values.tls.secretName }}
- name: tls
  mountPath: /etc/barnabas/tls
  readOnly: true
{{- end }}
{{- range $i, $file := .Values.files }}
- name: files-{{ $i }}
  mountPath: {{ required "each entry of files needs a mountPath" $file.mountPath | quote }}
  readOnly: true
{{- end }}
{{- end -}}

{{/* The environment of a broker, and of the commands that connect as one. */}}
{{- define "barnabas.environment" -}}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: POD_NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
- name: CLUSTER_ID
  value: {{ include "barnabas.clusterId" . | quote }}
- name: BARNABAS_AS_NODE # barnabas commands in the pod connect as the broker
  value: env
{{- if not .Values.standalone }}
- name: KAFKA_BARNABAS_CLUSTER_SECRET
  valueFrom:
    secretKeyRef:
      name: {{ include "barnabas.clusterSecret" . }}
      key: secret
- name: KAFKA_BARNABAS_CLUSTER_SECRET_PREVIOUS
  valueFrom:
    secretKeyRef:
      name: {{ include "barnabas.clusterSecret" . }}
      key: previous
      optional: true
{{- end }}
{{- $factor := min 3 (int .Values.replicas) }}
{{- $settings := dict
  "listeners" (printf "CLIENTS://:%v" .Values.listener.port)
  "advertised.listeners" (printf "CLIENTS://$(POD_NAME).%s-nodes.$(POD_NAMESPACE).svc.%s:%v" (include "barnabas.name" .) .Values.clusterDomain .Values.listener.port)
  "listener.security.protocol.map" (printf "CLIENTS:%s" .Values.listener.securityProtocol)
  "inter.broker.listener.name" "CLIENTS"
  "log.dirs" "/var/lib/barnabas/data"
  "barnabas.admin.listener" ":9644"
  "barnabas.admin.probes.only" (not (.Values.metrics).anonymous)
  "default.replication.factor" $factor
  "offsets.topic.replication.factor" $factor
  "transaction.state.log.replication.factor" $factor
  "share.coordinator.state.topic.replication.factor" $factor }}
{{- if not .Values.standalone }}
{{- $settings = set $settings "controller.quorum.voters" (include "barnabas.voters" .) }}
{{- $settings = set $settings "barnabas.shutdown.wait.ms" 600000 }}
{{- end }}
{{- if gt $factor 1 }}
{{- $settings = set $settings "min.insync.replicas" (sub $factor 1) }}
{{- end }}
{{- if .Values.tls.secretName }}
{{- $settings = merge $settings (dict
  "ssl.keystore.type" "PEM"
  "ssl.keystore.location" "/etc/barnabas/tls/tls-combined.pem"
  "ssl.truststore.type" "PEM"
  "ssl.truststore.location" "/etc/barnabas/tls/ca.crt"
  "ssl.client.auth" "requested") }}
{{- end }}
{{- $keys := dict "console" "barnabas.console.listener" "http" "barnabas.http.listeners" "metrics-login" "barnabas.metrics.listener" }}
{{- range $name, $port := include "barnabas.httpPorts" . | fromYaml }}
{{- $settings = set $settings (get $keys $name) (printf "%s://:%d" (ternary "HTTP" "HTTPS" (empty $.Values.tls.secretName)) (int $port)) }}
{{- end }}
{{- $settings = mergeOverwrite $settings .Values.config }}
{{- range $key, $reference := .Values.secretConfig }}
{{- $settings = unset $settings $key }}
- name: {{ include "barnabas.variable" $key }}
  valueFrom:
    secretKeyRef: {{- toYaml $reference | nindent 6 }}
{{- end }}
{{- range $key, $value := $settings }}
{{- $text := include "barnabas.value" $value }}
{{- if not (hasPrefix "barnabas." $key) }}{{- /* The broker reads these variables as lines of a properties file. */}}
{{- $text = $text | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
- name: {{ include "barnabas.variable" $key }}
  value: {{ $text | replace "$$" "$$$$" | quote }} {{- /* Kubernetes halves them */}}
{{- end }}
{{- with .Values.env }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "barnabas.securityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end -}}

{{- define "barnabas.podSecurityContext" -}}
runAsNonRoot: true
runAsUser: 1000
fsGroup: 1000
fsGroupChangePolicy: OnRootMismatch
seccompProfile:
  type: RuntimeDefault
{{- end -}}
