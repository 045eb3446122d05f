{{/*
Name of all objects. Services, and the labels of a StatefulSet's pods, take letters, digits and dashes, begin with a letter and have at most 63
characters, of which the chart and Kubernetes add up to 13. A name that is longer or has other characters is cut and gets a hash,
so that two releases never share their objects. Helm gives a dependency its alias as the name of the chart.
*/}}
{{- define "barnabas.name" -}}
{{- $name := .Release.Name -}}
{{- if or (ne .Chart.Name "barnabas") (not (contains "barnabas" $name)) }}{{ $name = printf "%s-%s" $name .Chart.Name }}{{ end -}}
{{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride -}}
{{- else if regexMatch "^[a-z][-a-z0-9]{0,48}[a-z0-9]$" $name }}{{ $name -}}
{{- else }}{{ printf "%s-%s" (regexReplaceAll "^[^a-z]" $name "b${0}" | lower | replace "." "-" | replace "_" "-" | trunc 41 | trimSuffix "-") ($name | sha256sum | trunc 8) }}{{ end -}}
{{- end -}}

{{/* Two aliases of the chart in one release must not select each other's pods. */}}
{{- define "barnabas.instance" -}}
{{ if or .Values.fullnameOverride (ne .Chart.Name "barnabas") }}{{ include "barnabas.name" . }}{{ else }}{{ .Release.Name }}{{ end }}
{{- end -}}

{{- define "barnabas.selector" -}}
app.kubernetes.io/name: barnabas
app.kubernetes.io/instance: {{ include "barnabas.instance" . | quote }}
{{- end -}}

{{/* Labels of the pods of jobs. No Service selects them. */}}
{{- define "barnabas.jobSelector" -}}
app.kubernetes.io/name: barnabas-job
app.kubernetes.io/instance: {{ include "barnabas.instance" . | quote }}
{{- end -}}

{{- define "barnabas.labels" -}}
{{ include "barnabas.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Labels and annotations of an object. The argument is a list of the root and any number of maps with annotations; later ones win. */}}
{{- define "barnabas.metadata" -}}
{{- $root := first . -}}
{{- $annotations := dict -}}
{{- range prepend (rest .) $root.Values.commonAnnotations }}{{ $annotations = mergeOverwrite $annotations (. | default dict) }}{{ end -}}
labels: {{- include "barnabas.labels" $root | nindent 2 }}
{{- with $annotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "barnabas.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default (print .Chart.AppVersion "-minimal")) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end -}}

{{- define "barnabas.protocol" -}}
{{ if (.Values.security).enabled }}SASL_SSL{{ else }}{{ .Values.listener.securityProtocol | default "PLAINTEXT" }}{{ end }}
{{- end -}}

{{/* The Secret with the brokers' certificate, if they share one. */}}
{{- define "barnabas.tlsSecret" -}}
{{ if ((.Values.tls).issuerRef).name }}{{ include "barnabas.name" . }}-tls{{ else }}{{ (.Values.tls).secretName }}{{ end }}
{{- end -}}

{{/* The Secret with the chart's own authority, if each pod gets a certificate from it. */}}
{{- define "barnabas.authoritySecret" -}}
{{ if and (.Values.security).enabled (not (include "barnabas.tlsSecret" .)) }}{{ include "barnabas.name" . }}-ca{{ end }}
{{- end -}}

{{/* The Secret whose ca.crt clients trust, if there is TLS. */}}
{{- define "barnabas.trustSecret" -}}
{{ include "barnabas.tlsSecret" . }}{{ include "barnabas.authoritySecret" . }}
{{- end -}}

{{/* The names of a Service inside Kubernetes, separated by commas. The argument is a list of the root and the Service's name. */}}
{{- define "barnabas.serviceHosts" -}}
{{- $root := first . }}{{ $full := printf "%s.%s" (last .) $root.Release.Namespace -}}
{{ last . }},{{ $full }},{{ $full }}.svc,{{ $full }}.svc.{{ $root.Values.clusterDomain }}
{{- end -}}

{{/* The names that the certificates of all brokers have, separated by commas. localhost is for kubectl port-forward. */}}
{{- define "barnabas.sharedHosts" -}}
{{- $name := include "barnabas.name" . -}}
{{- range list "" "-console" "-http" "-metrics" }}{{ include "barnabas.serviceHosts" (list $ (print $name .)) }},{{ end -}}
{{- with (.Values.external).domain }}{{ $name }}.{{ . }},{{ end -}}
{{- range (.Values.tls).extraHosts }}{{ . }},{{ end -}}
localhost
{{- end -}}

{{/* What the init container reads from Kubernetes: "nodes", "services", both or nothing. */}}
{{- define "barnabas.reads" -}}
{{- $external := .Values.external | default dict -}}
{{- $type := ternary (toString $external.type) "" (empty $external.domain) -}}
{{- if or (.Values.racks).enabled (and (eq $type "NodePort") $external.nodeAddressType) }}nodes{{ end }}
{{- if eq $type "LoadBalancer" }} services{{ end -}}
{{- end -}}

{{/* The service account of the brokers. Empty: the namespace's default. */}}
{{- define "barnabas.serviceAccount" -}}
{{- if (.Values.serviceAccount).name }}{{ .Values.serviceAccount.name }}
{{- else if or (include "barnabas.reads" .) (.Values.serviceAccount).annotations }}{{ include "barnabas.name" . }}{{ end -}}
{{- end -}}

{{/* Not empty if a broker needs the files of its init container. */}}
{{- define "barnabas.prepares" -}}
{{ if or (.Values.racks).enabled (.Values.external).type (.Values.security).enabled }}true{{ end }}
{{- end -}}

{{/* The Secret with the password of a declared user. The argument is a list of the root and the user's entry. */}}
{{- define "barnabas.userSecret" -}}
{{ (last .).passwordSecretName | default (printf "%s-user-%s" (include "barnabas.name" (first .)) (last .).name) }}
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

{{/* A setting as text. Numbers in YAML are floating-point here, and only toJson prints 1073741824 without an exponent. */}}
{{- define "barnabas.value" -}}
{{- if kindIs "float64" . }}{{ toJson . }}
{{- else if kindIs "slice" . }}{{ range $i, $item := . }}{{ if $i }},{{ end }}{{ include "barnabas.value" $item }}{{ end }}
{{- else }}{{ . }}{{ end -}}
{{- end -}}

{{/*
Rejects the numbers that floating point may have rounded: those from 2^53 on. --set keeps them exact, but only until the next
--reuse-values. The argument is a list of a path and its value.
*/}}
{{- define "barnabas.checkNumbers" -}}
{{- $path := first . }}{{ $value := index . 1 }}
{{- if or (kindIs "map" $value) (kindIs "slice" $value) }}
{{- range $key, $item := $value }}{{ include "barnabas.checkNumbers" (list (printf "%s.%v" $path $key) $item) }}{{ end }}
{{- else if and (has (kindOf $value) (list "float64" "int64")) (or (ge (float64 $value) 9007199254740992.0) (le (float64 $value) -9007199254740992.0)) }}
{{- fail (printf "%s is too large for a number of Helm: write it in quotes, or use --set-string" $path) }}
{{- end }}
{{- end -}}

{{/*
The ports of the listeners in a setting, as a list. The argument is a list of the root and the key. A listener on a loopback address is
left out.
*/}}
{{- define "barnabas.configuredPorts" -}}
{{- range include "barnabas.value" (get ((first .).Values.config | default dict) (last .)) | nospace | splitList "," }}
{{- if and (regexMatch ":[1-9][0-9]*$" .) (not (regexMatch "://(localhost:|127\\.|\\[::1\\])" .)) }}
- {listener: {{ splitList ":" . | first | upper | quote }}, port: {{ splitList ":" . | last }}}
{{- end }}
{{- end }}
{{- end -}}

{{/* For each HTTP listener, the section of the values and the setting. */}}
{{- define "barnabas.httpListeners" -}}
console: {section: console, key: barnabas.console.listener}
http: {section: http, key: barnabas.http.listeners}
metrics-login: {section: metrics, key: barnabas.metrics.listener}
{{- end -}}

{{/*
The HTTP listeners that are on, as a map from the name of the port to its number. A setting in config wins, as it does in the broker.
Any section may be missing: helm upgrade --reuse-values keeps the values of an earlier chart.
*/}}
{{- define "barnabas.httpPorts" -}}
{{- range $name, $l := include "barnabas.httpListeners" . | fromYaml }}
{{- if hasKey ($.Values.config | default dict) $l.key }}
{{- range $i, $p := include "barnabas.configuredPorts" (list $ $l.key) | fromYamlArray }}
{{ $name }}{{ if $i }}-{{ add1 $i }}{{ end }}: {{ int $p.port }}
{{- end }}
{{- else }}
{{- with (index $.Values $l.section).port }}
{{ $name }}: {{ int . }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/*
The further Kafka listeners that config.listeners has, as a map from the name of the port to its number. The name begins with
"brokers" if only brokers connect there, and otherwise with "clients".
*/}}
{{- define "barnabas.furtherPorts" -}}
{{- $config := .Values.config | default dict -}}
{{- $private := printf "CONTROLLER,%s,%s" (get $config "inter.broker.listener.name") (include "barnabas.value" (get $config "controller.listener.names")) | nospace | upper | splitList "," -}}
{{- range include "barnabas.configuredPorts" (list . "listeners") | fromYamlArray }}
{{- if not (has (int .port) (list (int $.Values.listener.port) 9093)) }}
{{ ternary "brokers" "clients" (has .listener $private) }}-{{ int .port }}: {{ int .port }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The volumes with files that settings name, and their mounts. Brokers and jobs have the same ones. */}}
{{- define "barnabas.volumes" -}}
{{- with include "barnabas.tlsSecret" . }}
- name: tls
  secret:
    secretName: {{ quote . }}
{{- end }}
{{- range $i, $file := .Values.files }}
- name: files-{{ $i }}
  {{- omit $file "mountPath" | toYaml | nindent 2 }}
{{- end }}
{{- with include "barnabas.secretSettings" . | fromYaml }}
- name: settings
  projected:
    defaultMode: 288 # 0440
    sources:
      {{- range $key, $reference := . }}
      {{- include "barnabas.secretFile" (list $reference.name $reference.key $key false) | nindent 6 }}
      {{- end }}
{{- end }}
{{- end -}}

{{- define "barnabas.volumeMounts" -}}
{{- if include "barnabas.tlsSecret" . }}
- name: tls
  mountPath: /etc/barnabas/tls
  readOnly: true
{{- end }}
{{- range $i, $file := .Values.files }}
- name: files-{{ $i }}
  mountPath: {{ required "each entry of files needs a mountPath" $file.mountPath | quote }}
  readOnly: true
{{- end }}
{{- if include "barnabas.secretSettings" . }}
- name: settings
  mountPath: /etc/barnabas/settings
  readOnly: true
{{- end }}
{{- end -}}

{{/* The environment of a broker. With isJob in the context, that of a command which connects as a broker: it has no init container. */}}
{{- define "barnabas.environment" -}}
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
{{- with .Values.clusterId }}
- name: CLUSTER_ID
  value: {{ quote . }}
{{- end }}
- name: BARNABAS_AS_NODE # barnabas commands in the pod connect as the broker
  value: env
{{- if not (or .Values.standalone (.Values.security).enabled) }}
- name: KAFKA_BARNABAS_CLUSTER_SECRET
  valueFrom:
    secretKeyRef:
      name: {{ include "barnabas.clusterSecret" . | quote }}
      key: secret
- name: KAFKA_BARNABAS_CLUSTER_SECRET_PREVIOUS
  valueFrom:
    secretKeyRef:
      name: {{ include "barnabas.clusterSecret" . | quote }}
      key: previous
      optional: true
{{- end }}
{{- $factor := min 3 (int .Values.replicas) }}
{{- $settings := dict
  "listeners" (printf "CLIENTS://:%v" .Values.listener.port)
  "advertised.listeners" (printf "CLIENTS://$(POD_NAME).%s-nodes.$(POD_NAMESPACE).svc.%s:%v" (include "barnabas.name" .) .Values.clusterDomain .Values.listener.port)
  "listener.security.protocol.map" (printf "CLIENTS:%s" (include "barnabas.protocol" .))
  "inter.broker.listener.name" "CLIENTS"
  "log.dirs" "/var/lib/barnabas/data"
  "barnabas.machine" "$(NODE_NAME)"
  "barnabas.admin.listener" ":9644"
  "barnabas.admin.probes.only" (not (.Values.metrics).anonymous)
  "default.replication.factor" $factor
  "offsets.topic.replication.factor" $factor
  "transaction.state.log.replication.factor" $factor
  "share.coordinator.state.topic.replication.factor" $factor }}
{{- if not .Values.standalone }}
{{- $settings = set $settings "barnabas.shutdown.wait.ms" 600000 }}
{{- $settings = set $settings "barnabas.ready.brokers.dns.name" (printf "%s-ready.$(POD_NAMESPACE).svc.%s." (include "barnabas.name" .) .Values.clusterDomain) }}
{{- end }}
{{- if include "barnabas.hasVoters" . }}
{{- $settings = set $settings "controller.quorum.voters" (include "barnabas.voters" .) }}
{{- end }}
{{- if gt $factor 1 }}
{{- $settings = set $settings "min.insync.replicas" (sub $factor 1) }}
{{- $settings = set $settings "auto.create.topics.enable" "false" }}
{{- end }}
{{- $hasTLS := not (empty (include "barnabas.trustSecret" .)) }}
{{- if $hasTLS }}
{{- $dir := ternary "/etc/barnabas/tls" "/run/barnabas" (empty (include "barnabas.authoritySecret" .)) }}
{{- $settings = merge $settings (dict
  "ssl.keystore.type" "PEM"
  "ssl.keystore.location" (print $dir "/tls-combined.pem")
  "ssl.truststore.type" "PEM"
  "ssl.truststore.location" (print $dir "/ca.crt")
  "ssl.client.auth" "requested") }}
{{- end }}
{{- range $name, $l := include "barnabas.httpListeners" . | fromYaml }}
{{- with (index $.Values $l.section).port }}
{{- $settings = set $settings $l.key (printf "%s://:%d" (ternary "HTTPS" "HTTP" $hasTLS) (int .)) }}
{{- end }}
{{- end }}
{{- $readsFiles := and (not .isJob) (include "barnabas.prepares" .) }}
{{- if and $readsFiles (.Values.racks).enabled }}
{{- $settings = set $settings "broker.rack" "${pod:/run/barnabas:rack}" }}
{{- end }}
{{- if and $readsFiles (.Values.external).type }}
{{- range $key, $more := dict
  "listeners" "EXTERNAL://:9094"
  "advertised.listeners" "EXTERNAL://${pod:/run/barnabas:address}"
  "listener.security.protocol.map" (print "EXTERNAL:" (include "barnabas.protocol" .)) }}
{{- $settings = set $settings $key (print (get $settings $key) "," $more) }}
{{- end }}
{{- with .Values.external.proxyProtocolNetworks }}
{{- $settings = set $settings "listener.name.external.barnabas.proxy.protocol.networks" . }}
{{- end }}
{{- end }}
{{- if (.Values.security).enabled }}
{{- $settings = mergeOverwrite $settings (include "barnabas.securitySettings" . | fromYaml) }}
{{- end }}
{{- if not .isJob }}
{{- $settings = mergeOverwrite $settings (include "barnabas.storageSettings" . | fromYaml) (include "barnabas.zooKeeperSettings" . | fromYaml) }}
{{- /* With this list, the broker that creates the cluster id closes the cluster to Apache Kafka. An existing cluster stays as it is. */}}
{{- if (.Values.zookeeper).connect }}{{ $settings = set $settings "group.coordinator.rebalance.protocols" "classic,consumer,streams" }}{{ end }}
{{- end }}
{{- $settings = mergeOverwrite $settings (.Values.config | default dict) }}
{{- if and $readsFiles (.Values.racks).enabled (not (hasKey $settings "replica.selector.class")) }}
{{- $settings = set $settings "replica.selector.class" "org.apache.kafka.common.replica.RackAwareReplicaSelector" }}
{{- end }}
{{- $compresses := "barnabas.replica.stream.compression.enable" }}
{{- if and $readsFiles (.Values.racks).enabled (not (hasKey $settings $compresses)) (ne (toString (get $settings "security.profile")) "strict") }}
{{- $settings = set $settings $compresses "true" }}
{{- end }}
{{- /* config adds to these lists, because the brokers need the chart's entries. */}}
{{- if include "barnabas.httpPorts" . | fromYaml }}
{{- $key := "barnabas.console.hosts" }}
{{- $settings = set $settings $key (print (include "barnabas.sharedHosts" .) "," (include "barnabas.value" (get $settings $key)) | trimSuffix ",") }}
{{- end }}
{{- if (.Values.security).enabled }}
{{- $settings = set $settings "super.users" (print "User:admin;User:barnabas-node;User:barnabas-job;" (get $settings "super.users") | trimSuffix ";") }}
{{- range $key, $more := dict
  "listeners" "REPLICATION://:9091"
  "advertised.listeners" (printf "REPLICATION://$(POD_NAME).%s:9091" (include "barnabas.domain" .))
  "listener.security.protocol.map" "REPLICATION:SASL_SSL" }}
{{- $settings = set $settings $key (print (include "barnabas.value" (get $settings $key)) "," $more) }}
{{- end }}
{{- end }}
{{- $secretKeys := include "barnabas.secretSettings" . | fromYaml | keys }}
{{- range $secretKeys }}{{ $settings = set $settings . (printf "${pod:/etc/barnabas/settings:%s}" .) }}{{ end }}
{{- if and (.Values.security).enabled (has "barnabas.scram.users" $secretKeys) }}
{{- $key := "barnabas.scram.users" }}
{{- $settings = set $settings $key (print (get (include "barnabas.securitySettings" . | fromYaml) $key) ";" (get $settings $key)) }}
{{- end }}
{{- if (.Values.security).enabled }} {{- /* The client listener also has the mechanism of the jobs. */}}
{{- $key := "listener.name.clients.sasl.enabled.mechanisms" }}
{{- $mechanisms := include "barnabas.value" (get $settings $key | default (get $settings "sasl.enabled.mechanisms")) | nospace | splitList "," }}
{{- $settings = set $settings $key (append $mechanisms "SCRAM-SHA-256" | uniq) }}
{{- end }}
{{- $paths := list }}
{{- if $readsFiles }}{{ $paths = append $paths "/run/barnabas" }}{{ end }}
{{- if $secretKeys }}{{ $paths = append $paths "/etc/barnabas/settings" }}{{ end }}
{{- if $paths }}
{{- $settings = set $settings "config.providers" (print "pod," (include "barnabas.value" (get $settings "config.providers")) | trimSuffix ",") }}
{{- $settings = set $settings "config.providers.pod.class" "org.apache.kafka.common.config.provider.DirectoryConfigProvider" }}
{{- $settings = set $settings "config.providers.pod.param.allowed.paths" $paths }}
{{- end }}
{{- range $key, $value := $settings }}
{{- $text := include "barnabas.value" $value }}
{{- if not (hasPrefix "barnabas." $key) }}{{- /* The broker reads these variables as lines of a properties file. */}}
{{- $text = $text | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
- name: {{ include "barnabas.variable" $key }}
  value: {{ $text | replace "$$" "$$$$" | quote }} {{- /* Kubernetes halves them */}}
{{- end }}
{{- if and (not .isJob) (.Values.zookeeper).loginSecretName }}
- name: KAFKA_OPTS
  value: -Djava.security.auth.login.config=/etc/barnabas/keys/zookeeper.jaas
{{- end }}
{{- with .Values.env }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "barnabas.securityContext" -}}
{{- $defaults := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
{{ mergeOverwrite $defaults (.Values.securityContext | default dict) | toYaml }}
{{- end -}}

{{/* The user is that of the image, or the one that the platform assigns. */}}
{{- define "barnabas.podSecurityContext" -}}
{{- $defaults := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- if not (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}{{ $defaults = set $defaults "fsGroup" 1000 }}{{ end -}}
{{ mergeOverwrite $defaults (.Values.podSecurityContext | default dict) | toYaml }}
{{- end -}}

{{/* What the pods of brokers and of jobs have in common. The argument is a list of the root and the values that replace the brokers'. */}}
{{- define "barnabas.podSettings" -}}
{{- $root := first . }}{{ $own := index . 1 | default dict -}}
enableServiceLinks: false
securityContext: {{- include "barnabas.podSecurityContext" $root | nindent 2 }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with ternary (index $root.Values $key) (index $own $key) (kindIs "invalid" (index $own $key)) }}
{{ toYaml (dict $key .) }}
{{- end }}
{{- end }}
{{- end -}}

{{/* What the containers of a broker's pod have in common. */}}
{{- define "barnabas.container" -}}
{{ include "barnabas.image" . }}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext: {{- include "barnabas.securityContext" . | nindent 2 }}
{{- end -}}
