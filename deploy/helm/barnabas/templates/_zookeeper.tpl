{{/* Not empty if the brokers get controller.quorum.voters. */}}
{{- define "barnabas.hasVoters" -}}
{{ if and (not .Values.standalone) (or (not (.Values.zookeeper).connect) .Values.zookeeper.prepareToLeave) }}true{{ end }}
{{- end -}}

{{/* The settings of the section zookeeper. Jobs get neither these nor the files: they connect only to brokers. */}}
{{- define "barnabas.zooKeeperSettings" -}}
{{- $zookeeper := .Values.zookeeper | default dict }}
{{- with $zookeeper.connect }}
zookeeper.connect: {{ quote . }}
{{- end }}
{{- if or $zookeeper.loginSecretName $zookeeper.certificateSecretName }}
zookeeper.set.acl: true
{{- end }}
{{- if $zookeeper.caSecretName }}
zookeeper.ssl.client.enable: true
zookeeper.ssl.truststore.type: PEM
zookeeper.ssl.truststore.location: /etc/barnabas/keys/zookeeper-ca.crt
{{- end }}
{{- if $zookeeper.certificateSecretName }}
zookeeper.ssl.keystore.type: PEM
zookeeper.ssl.keystore.location: /etc/barnabas/keys/zookeeper.pem
{{- end }}
{{- end -}}

{{/* Its files in /etc/barnabas/keys. */}}
{{- define "barnabas.zooKeeperFiles" -}}
{{- with (.Values.zookeeper).caSecretName }}
{{ include "barnabas.secretFile" (list . "ca.crt" "zookeeper-ca.crt" false) }}
{{- end }}
{{- with (.Values.zookeeper).certificateSecretName }}
{{ include "barnabas.secretFile" (list . "tls-combined.pem" "zookeeper.pem" false) }}
{{- end }}
{{- with (.Values.zookeeper).loginSecretName }}
{{ include "barnabas.secretFile" (list . "client.jaas" "zookeeper.jaas" false) }}
{{- end }}
{{- end -}}

{{/* Rejects the values that contradict the section zookeeper. */}}
{{- define "barnabas.checkZooKeeper" -}}
{{- $zookeeper := .Values.zookeeper | default dict }}
{{- $variables := list }}
{{- range .Values.env }}{{ $variables = append $variables (toString .name) }}{{ end }}
{{- range $key, $_ := merge dict (.Values.secretConfig | default dict) (.Values.config | default dict) }}
{{- $variables = append $variables (include "barnabas.variable" $key) }}
{{- end }}
{{- if has "KAFKA_ZOOKEEPER_CONNECT" $variables }}{{ fail "zookeeper.connect is a value of the chart: remove it from config, secretConfig and env" }}{{ end }}
{{- range $key, $value := $zookeeper }}
{{- if and $value (not $zookeeper.connect) }}{{ fail (printf "zookeeper.%s needs zookeeper.connect" $key) }}{{ end }}
{{- end }}

{{- if $zookeeper.connect }}
{{- /* The root of an ensemble is open and may be shared, so a broker can protect only a path that it creates. */}}
{{- if not (regexMatch "^[^/\\s]+(/[^/\\s]+)+$" $zookeeper.connect) }}
{{- fail "zookeeper.connect needs the servers and a path for this cluster, such as zk-1:2181,zk-2:2181,zk-3:2181/kafka" }}
{{- end }}
{{- range $name, $value := dict "standalone" .Values.standalone "clusterId" .Values.clusterId "encryption.secretName" (.Values.encryption).secretName
  "objectStore.url" (.Values.objectStore).url "restore.enabled" (.Values.restore).enabled "recover.name" (.Values.recover).name }}
{{- if $value }}{{ fail (printf "%s does not work with zookeeper.connect: it needs the brokers' own metadata store" $name) }}{{ end }}
{{- end }}
{{- range list "barnabas.encryption.key.file" "barnabas.encryption.key.command" "barnabas.remote.storage.url" "controller.quorum.voters" "process.roles" }}
{{- if has (include "barnabas.variable" .) $variables }}{{ fail (printf "%s does not work with zookeeper.connect: it needs the brokers' own metadata store" .) }}{{ end }}
{{- end }}
{{- range $key, $_ := include "barnabas.zooKeeperSettings" . | fromYaml }}
{{- if has (include "barnabas.variable" $key) $variables }}{{ fail (printf "the section zookeeper sets %s itself" $key) }}{{ end }}
{{- end }}
{{- if eq (int .Values.replicas) 2 }}{{ fail "replicas=2 cannot lose a broker and keep two replicas in sync: use 1, or 3 and more" }}{{ end }}
{{- if and $zookeeper.certificateSecretName (not $zookeeper.caSecretName) }}{{ fail "zookeeper.certificateSecretName needs zookeeper.caSecretName" }}{{ end }}
{{- if and (.Values.security).enabled (not (or $zookeeper.loginSecretName $zookeeper.certificateSecretName)) }}
{{- fail "security.enabled needs zookeeper.loginSecretName or zookeeper.certificateSecretName: otherwise every client of ZooKeeper can change the ACLs" }}
{{- end }}
{{- if and $zookeeper.loginSecretName (has "KAFKA_OPTS" $variables) }}
{{- fail "zookeeper.loginSecretName sets KAFKA_OPTS itself: put further properties into EXTRA_ARGS" }}
{{- end }}
{{- end }}
{{- end -}}
