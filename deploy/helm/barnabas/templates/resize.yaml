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
{{- range $hook, $verb := dict "pre-upgrade" "drain" "post-upgrade" "remove" }}
{{- $command := list "barnabas" "cluster" $verb }}
{{- range untilStep $replicas $running 1 }}{{ $command = append $command (toString .) }}{{ end }}
---
{{ include "barnabas.adminJob" (dict "root" $ "name" $verb "hook" $hook "weight" 0 "retries" 20 "steps" (list (concat $command (list "--execute" "--wait" "24h")))) }}
{{- end }}
{{- end }}
