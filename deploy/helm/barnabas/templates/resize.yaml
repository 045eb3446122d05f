{{- /*
Before each upgrade and rollback, a job compares these values with the StatefulSet that runs. It rejects what would stop the cluster, and
empties the brokers that go. Afterwards another one has the cluster forget them. Before an installation, it looks for kept volumes.

Neither may depend on lookup. Argo CD renders without a cluster, and a rollback renders nothing: Helm runs the hooks that it has stored with
the revision to which it goes back. So the jobs have only the target, and find the present state themselves.
*/ -}}
{{- if or (not .Values.standalone) .Release.IsUpgrade }}
{{- $name := include "barnabas.name" . }}
{{- $target := list $name (printf "--brokers=%d" (int .Values.replicas)) }}
{{- $before := concat (list "barnabas" "kubernetes" "before-change") $target }}
{{- $protection := "^KAFKA_(LISTENERS|LISTENER_SECURITY_PROTOCOL_MAP|INTER_BROKER_LISTENER_NAME|AUTHORIZER_CLASS_NAME|SUPER_USERS|ALLOW_EVERYONE_IF_NO_ACL_FOUND|BARNABAS_(ACL_DRY_RUN|SECURITY_REDUCTION|CONSOLE_LISTENER|HTTP_LISTENERS)|.*(SSL_CLIENT_AUTH|ANONYMOUS_ENABLE|ANONYMOUS_PRINCIPAL|ADDRESS_PRINCIPALS))$" }}
{{- $groups := "^KAFKA_(BARNABAS_(ACL_PRINCIPAL_GROUPS|HTTP_LOGIN_LISTENER)|SASL_MECHANISM_INTER_BROKER_PROTOCOL|.*(SASL_ENABLED_MECHANISMS|BARNABAS_(LDAP_(URLS|LOOKUP_ENABLE|GROUP_FILTER|KERBEROS_REALMS)|OAUTHBEARER_GROUPS_CLAIMS|SSL_GROUPS_ATTRIBUTES|KERBEROS_PAC_ENABLE|SASL_CERTIFICATE_ENABLE)))$" }}
{{- range include "barnabas.environment" . | fromYamlArray }}
{{- if regexMatch $groups .name }} {{- /* A value from a Secret is not known, which is not the same as empty. */}}
{{- $before = append $before (printf "--variable=%s=%s" .name (ternary "${secret}" (.value | default "") (hasKey . "valueFrom"))) }}
{{- else if or (regexMatch $protection .name) (eq .name "KAFKA_ZOOKEEPER_CONNECT") }}
{{- $before = append $before (printf "--variable=%s=%s" .name (.value | default "")) }}
{{- end }}
{{- end }}
{{- if include "barnabas.recoveredNode" . }}{{ $before = append $before "--recovers" }}{{ end }}
{{- if (.Values.zookeeper).prepareToLeave }}{{ $before = append $before (print "--variable=KAFKA_CONTROLLER_QUORUM_VOTERS=" (include "barnabas.voters" .)) }}{{ end }}
{{- if (.Values.restore).enabled }}{{ $before = append $before "--restores" }}{{ end }}
{{- $before = append $before (print "--pod-template=" (include "barnabas.podTemplateHash" .)) }}
{{- $hooks := "pre-install,pre-upgrade,pre-rollback" }}
{{- $readClaims := dict "apiGroups" (list "") "resources" (list "persistentvolumeclaims") "verbs" (list "get") }}
{{ include "barnabas.hookAccount" (list . (print $name "-before") $hooks $readClaims
  (dict "apiGroups" (list "") "resources" (list "pods") "verbs" (list "get"))
  (dict "apiGroups" (list "apps") "resources" (list "statefulsets") "resourceNames" (list $name) "verbs" (list "get"))) }}
---
{{ include "barnabas.adminJob" (dict "root" . "name" "before" "hook" $hooks "weight" 0 "retries" 20 "steps" (list $before) "account" (print $name "-before") "isEarly" true) }}
{{- if include "barnabas.starts" . }}
{{- $hooks = "post-upgrade,post-rollback" }}
---
{{ include "barnabas.hookAccount" (list . (print $name "-after") $hooks $readClaims) }}
---
{{ include "barnabas.adminJob" (dict "root" . "name" "after" "hook" $hooks "weight" 0 "retries" 20
  "steps" (list (concat (list "barnabas" "kubernetes" "after-change") $target)) "account" (print $name "-after")) }}
{{- end }}
{{- end }}
