{{- /* Values that contradict each other are rejected here, before anything is installed. values.schema.json rejects unknown ones. */ -}}
{{- $external := .Values.external | default dict }}
{{- $type := $external.type | default "" }}
{{- $isSecure := (.Values.security).enabled }}
{{- $superUsers := list "admin" "barnabas-node" "barnabas-job" }}
{{- $settings := merge dict (.Values.secretConfig | default dict) (.Values.config | default dict) }}

{{- /* The chart cannot tell a new release from an old one. A default would open the first, or shut out the clients of the second. */}}
{{- if not (kindIs "bool" $isSecure) }}
{{- fail "security.enabled has no default. Set security.enabled=true for TLS, logins and ACLs, or security.enabled=false for a cluster in which every client may do everything. An existing release must keep its value: helm upgrade needs your values again, or --reuse-values. Chart 0.1.0 had false" }}
{{- end }}

{{- range $key, $value := omit .Values "global" }}{{ include "barnabas.checkNumbers" (list $key $value) }}{{ end }}
{{- range $section, $labels := dict "commonLabels" .Values.commonLabels "podLabels" .Values.podLabels "jobs.podLabels" (.Values.jobs).podLabels }}
{{- range $key, $_ := $labels }}
{{- if has $key (list "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/version" "app.kubernetes.io/managed-by") }}
{{- fail (printf "%s: the chart sets the label %s itself" $section $key) }}
{{- end }}
{{- end }}
{{- end }}

{{- include "barnabas.checkZooKeeper" . }}
{{- if eq (int .Values.replicas) 2 }}{{ fail "replicas=2 would keep the metadata on one volume: use 1, or 3 and more" }}{{ end }}
{{- if and .Values.standalone (gt (int .Values.replicas) 1) }}{{ fail "standalone needs replicas=1: each pod would be a cluster of its own" }}{{ end }}
{{- $voters := get (.Values.config | default dict) "controller.quorum.voters" | toString }}
{{- if and (gt (int .Values.replicas) 1) (regexMatch "^0@[^,]*$" $voters) }}
{{- fail "config: with only the first pod in controller.quorum.voters, that pod would begin a second cluster on an empty volume" }}
{{- end }}

{{- if and (.Values.tls).secretName (.Values.tls).issuerRef }}{{ fail "tls.secretName and tls.issuerRef exclude each other" }}{{ end }}
{{- if and (.Values.tls).issuerRef (not .Values.tls.issuerRef.name) }}{{ fail "tls.issuerRef needs a name" }}{{ end }}
{{- if and (.Values.tls).extraHosts (or .Values.tls.secretName (not (include "barnabas.trustSecret" .))) }}
{{- fail "tls.extraHosts is for the certificates of tls.issuerRef or security.enabled" }}
{{- end }}

{{- if $isSecure }}
{{- if not (has (.Values.listener.securityProtocol | default "") (list "" "SASL_SSL")) }}{{ fail "security.enabled needs listener.securityProtocol empty or SASL_SSL" }}{{ end }}
{{- if (.Values.metrics).anonymous }}{{ fail "security.enabled rejects metrics.anonymous: use metrics.port" }}{{ end }}
{{- if hasKey (.Values.secretConfig | default dict) "super.users" }}{{ fail "security.enabled needs super.users in config, where it adds the brokers' user" }}{{ end }}
{{- if hasKey (.Values.config | default dict) "barnabas.scram.users" }}{{ fail "security.enabled needs barnabas.scram.users in secretConfig, where it adds its own users" }}{{ end }}
{{- range list "security.profile" "barnabas.node.principals" "inter.broker.listener.name"
  "listener.name.clients.scram-sha-512.sasl.jaas.config" "listener.name.replication.scram-sha-512.sasl.jaas.config" }}
{{- if hasKey $settings . }}{{ fail (printf "security.enabled sets %s itself" .) }}{{ end }}
{{- end }}
{{- if eq (int .Values.listener.port) 9091 }}{{ fail "listener.port: security.enabled has the brokers' listener on port 9091" }}{{ end }}
{{- end }}

{{- if or $isSecure (include "barnabas.secretSettings" .) }}
{{- $variables := list }}
{{- range .Values.env }}{{ $variables = append $variables (toString .name) }}{{ end }}
{{- range $key, $_ := .Values.secretConfig }}{{ $variables = append $variables (include "barnabas.variable" $key) }}{{ end }}
{{- range $key, $_ := omit (.Values.config | default dict) "config.providers" }}{{ $variables = append $variables (include "barnabas.variable" $key) }}{{ end }}
{{- range $variables }}
{{- if regexMatch "(?i)^KAFKA_CONFIG[._]PROVIDERS([._]POD[._].*)?$" . }}
{{- fail (printf "%s: security.enabled and secretConfig read their Secrets with the config provider pod. Add other providers to config.providers in config" .) }}
{{- end }}
{{- end }}
{{- end }}

{{- range (.Values.declared).users }}
{{- if and $isSecure (has .name $superUsers) }}{{ fail (printf "declared.users: security.enabled makes the user %s itself" .name) }}{{ end }}
{{- if not (or .passwordSecretName (regexMatch "^[a-z0-9]+([-.]?[a-z0-9]+)*$" (toString .name))) }}
{{- fail (printf "declared.users: %v needs passwordSecretName, because no Secret can have its name" .name) }}
{{- end }}
{{- end }}
{{- range $key, $value := .Values.config }}
{{- if kindIs "map" $value }}{{ fail (printf "config.%s is a mapping: write each key with its dots, and with --set a backslash before each dot" $key) }}{{ end }}
{{- end }}
{{- if hasKey $settings "barnabas.tenant.rules" }}{{ fail "barnabas.tenant.rules belongs in declared.cluster" }}{{ end }}
{{- if and (.Values.declared).schemas (not (or (.Values.http).port (hasKey $settings "barnabas.http.listeners") .Values.env)) }}
{{- fail "declared.schemas needs the schema registry: set http.port" }}
{{- end }}
{{- range (.Values.declared).strimzi }}
{{- range .items | default (list .) }}
{{- if and $isSecure (eq (toString .kind) "KafkaUser") (has (.metadata).name $superUsers) }}
{{- fail (printf "declared.strimzi: security.enabled makes the super user %s itself" .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- range (.Values.declared).prune }}
{{- if hasSuffix "*" . }}{{ fail (printf "declared.prune: write the prefix %s without the *" .) }}{{ end }}
{{- if and $isSecure (or (hasPrefix . "admin") (hasPrefix . "barnabas-node") (hasPrefix . "barnabas-job")) }}{{ fail (printf "declared.prune: %s would delete a user of security.enabled" .) }}{{ end }}
{{- end }}

{{- if not (or $isSecure $external.allowInsecure (eq (toString (get $settings "security.profile")) "strict")) }}
{{- if $type }}{{ fail "external.type needs security.enabled, or external.allowInsecure" }}{{ end }}
{{- range list "console" "http" }}
{{- if ne (((index $.Values .).service).type | default "ClusterIP") "ClusterIP" }}{{ fail (printf "%s.service.type needs security.enabled, or external.allowInsecure" .) }}{{ end }}
{{- end }}
{{- end }}

{{- range $key, $types := dict
  "domain" "LoadBalancer NodePort TLSRoute Ingress"
  "port" "LoadBalancer TLSRoute Ingress"
  "nodeAddressType" "NodePort"
  "loadBalancerClass" "LoadBalancer"
  "loadBalancerSourceRanges" "LoadBalancer"
  "proxyProtocolNetworks" "LoadBalancer NodePort TLSRoute Ingress"
  "parentRefs" "TLSRoute"
  "ingressClassName" "Ingress" }}
{{- if and (index $external $key) (not (has $type (splitList " " $types))) }}{{ fail (printf "external.%s needs one of these in external.type: %s" $key $types) }}{{ end }}
{{- end }}
{{- if $type }}
{{- range list "listeners" "advertised.listeners" "listener.security.protocol.map" }}
{{- if hasKey $settings . }}{{ fail (printf "external.type sets %s itself" .) }}{{ end }}
{{- end }}
{{- if and $external.domain $external.nodeAddressType }}{{ fail "external.domain and external.nodeAddressType exclude each other" }}{{ end }}
{{- $hasTLS := hasSuffix "SSL" (include "barnabas.protocol" .) }}
{{- $isProxied := has $type (list "TLSRoute" "Ingress") }}
{{- if and $isProxied (not $hasTLS) }}{{ fail (printf "%s routes by the name in TLS, so it needs security.enabled" $type) }}{{ end }}
{{- if and (not $external.domain) (or $isProxied (and $hasTLS (include "barnabas.tlsSecret" .))) }}
{{- fail "external.domain is required for TLSRoute, for Ingress, and for a certificate from tls" }}
{{- end }}
{{- if and (eq $type "TLSRoute") (not $external.parentRefs) }}{{ fail "TLSRoute needs external.parentRefs" }}{{ end }}
{{- if $external.proxyProtocolNetworks }}
{{- if hasKey $settings "listener.name.external.barnabas.proxy.protocol.networks" }}{{ fail "external.proxyProtocolNetworks sets barnabas.proxy.protocol.networks itself" }}{{ end }}
{{- if and (eq $type "NodePort") (not $external.domain) }}{{ fail "external.proxyProtocolNetworks with NodePort needs external.domain, which leads to the proxy" }}{{ end }}
{{- if and $isProxied .Values.networkPolicy.enabled (not .Values.networkPolicy.external) }}
{{- fail (printf "external.proxyProtocolNetworks with %s needs the proxy in networkPolicy.external: other pods in its network could claim any address" $type) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and (.Values.racks).enabled (hasKey $settings "broker.rack") }}{{ fail "racks.enabled sets broker.rack itself" }}{{ end }}

{{- range $key, $_ := include "barnabas.storageSettings" . | fromYaml }}
{{- if hasKey $settings $key }}{{ fail (printf "encryption or objectStore sets %s itself" $key) }}{{ end }}
{{- end }}
{{- range $key, $value := .Values.objectStore }}
{{- if and $value (not $.Values.objectStore.url) }}{{ fail (printf "objectStore.%s needs objectStore.url" $key) }}{{ end }}
{{- end }}

{{- $restore := .Values.restore | default dict }}
{{- if and $restore.enabled (.Values.recover).name }}{{ fail "restore.enabled and recover.name exclude each other" }}{{ end }}
{{- if and $restore.takeOver $restore.readOnly }}{{ fail "restore.takeOver and restore.readOnly exclude each other" }}{{ end }}
{{- range list "before" "takeOver" "acceptMissing" "readOnly" }}
{{- if and (index $restore .) (not $restore.enabled) }}{{ fail (printf "restore.%s needs restore.enabled" .) }}{{ end }}
{{- end }}
{{- with include "barnabas.recoveredNode" . }}
{{- if not $.Values.recover.name }}{{ fail "recover.node needs recover.name" }}{{ end }}
{{- if ge (int .) (include "barnabas.voters" $ | splitList "," | len) }}{{ fail (printf "recover.node: node %s does not keep the metadata" .) }}{{ end }}
{{- end }}
