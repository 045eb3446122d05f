{{/* A JAAS entry. The argument is a list of a user and of what stands for its password. */}}
{{- define "barnabas.login" -}}
org.apache.kafka.common.security.scram.ScramLoginModule required username="{{ first . }}" password="{{ last . }}";
{{- end -}}

{{/*
The settings of security.enabled. The init container copies the Secrets to /run/barnabas. A broker does not start if the file
of a secret is missing. So that container writes each file, and checks.yaml protects the provider.

Brokers and jobs each have a super user of their own, so the password of admin can be changed. Only REPLICATION accepts barnabas-node.
Jobs cannot use that user, because they need the schema registry. Their user barnabas-job has a password only for SCRAM-SHA-256. Only
CLIENTS has that mechanism, so the external listener does not accept the user.
*/}}
{{- define "barnabas.securitySettings" -}}
{{- $password := "${pod:/run/barnabas:node-password}" -}}
{{ include "barnabas.secureSettings" . }}
sasl.mechanism.inter.broker.protocol: SCRAM-SHA-512
inter.broker.listener.name: REPLICATION
listener.name.replication.scram-sha-512.sasl.jaas.config: {{ include "barnabas.login" (list "barnabas-node" $password) | quote }}
barnabas.node.principals: User:barnabas-node
listener.name.clients.scram-sha-256.sasl.jaas.config: org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.clients.scram-sha-512.sasl.jaas.config: org.apache.kafka.common.security.scram.ScramLoginModule required;
{{- if (.Values.external).type }}
listener.name.external.scram-sha-512.sasl.jaas.config: org.apache.kafka.common.security.scram.ScramLoginModule required;
{{- end }}
barnabas.http.login.listener: CLIENTS
barnabas.scram.users: SCRAM-SHA-512=[name=admin,password=${pod:/run/barnabas:admin-password}];SCRAM-SHA-512=[name=barnabas-node,password={{ $password }}];SCRAM-SHA-256=[name=barnabas-job,password=${pod:/run/barnabas:job-password}]
{{- if not .Values.standalone }}
barnabas.cluster.secret: ${pod:/run/barnabas:cluster-secret}
barnabas.cluster.secret.previous: ${pod:/run/barnabas:previous-cluster-secret}
{{- end }}
barnabas.audit.log.file: /var/lib/barnabas/audit.log
barnabas.audit.log.max.bytes: "1073741824"
barnabas.audit.key.file: /etc/barnabas/keys/audit.key
ssl.client.auth: none
{{- end -}}

{{/* A source of a projected volume. The argument is a list of a Secret, its key, the name of the file, and whether it may be missing. */}}
{{- define "barnabas.secretFile" -}}
- secret: {name: {{ index . 0 | quote }}, items: [{key: {{ index . 1 | quote }}, path: {{ index . 2 | quote }}}], optional: {{ index . 3 }}}
{{- end -}}

{{/* The entries of secretConfig that are not null. Each is a file in /etc/barnabas/settings, which the provider pod reads. */}}
{{- define "barnabas.secretSettings" -}}
{{- range $key, $reference := .Values.secretConfig }}
{{- if $reference }}
{{ quote $key }}: {{ toJson $reference }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The files that the init container copies with security.enabled. */}}
{{- define "barnabas.loginFiles" -}}
{{- range list "admin" "node" "job" }}
{{ include "barnabas.secretFile" (list (printf "%s-%s" (include "barnabas.name" $) .) "password" (print . "-password") false) }}
{{- end }}
{{- if not .Values.standalone }}
{{ include "barnabas.secretFile" (list (include "barnabas.clusterSecret" .) "secret" "cluster-secret" false) }}
{{ include "barnabas.secretFile" (list (include "barnabas.clusterSecret" .) "previous" "previous-cluster-secret" true) }}
{{- end }}
{{- end -}}

{{/* The files in /etc/barnabas/keys, if there are any. A running broker sees changes of them. Jobs do not get them. */}}
{{- define "barnabas.keyFiles" -}}
{{- if (.Values.security).enabled }}
{{ include "barnabas.secretFile" (list (print (include "barnabas.name" .) "-audit") "key" "audit.key" false) }}
{{- end }}
{{- with (.Values.encryption).secretName }}
{{ include "barnabas.secretFile" (list . "key" "cluster.key" false) }}
{{- end }}
{{- with (.Values.objectStore).credentialsSecretName }}
{{ include "barnabas.secretFile" (list . "credentials" "store-credentials" false) }}
{{- end }}
{{- with (.Values.objectStore).caSecretName }}
{{ include "barnabas.secretFile" (list . "ca.crt" "store-ca.crt" false) }}
{{- end }}
{{- include "barnabas.zooKeeperFiles" . }}
{{- end -}}

{{/* The settings of the sections encryption and objectStore. */}}
{{- define "barnabas.storageSettings" -}}
{{- if (.Values.encryption).secretName }}
barnabas.encryption.key.file: /etc/barnabas/keys/cluster.key
{{- if ne (toString .Values.encryption.allTopics) "false" }}
barnabas.encryption: true
{{- end }}
{{- end }}
{{- $store := .Values.objectStore | default dict }}
{{- range $key := list "url" "endpoint" "region" }}
{{- with index $store $key }}
barnabas.remote.storage.{{ $key }}: {{ quote . }}
{{- end }}
{{- end }}
{{- if $store.credentialsSecretName }}
barnabas.remote.storage.credentials.file: /etc/barnabas/keys/store-credentials
{{- end }}
{{- if $store.caSecretName }}
barnabas.remote.storage.ca.file: /etc/barnabas/keys/store-ca.crt
{{- end }}
{{- end -}}
