{{- /*
A job applies the declarations, and the brokers do not mount them: a change restarts no broker, and a wrong entry fails the job instead
of each later start.

Under kubectl apply, the job is removed when it has succeeded, so that a change back to earlier values runs it again. The job of earlier
values may still be waiting or failing, and must not undo a later one. So the keys of the ConfigMap have the job's name, and a container
starts only while they do.
*/ -}}
{{- $declared := .Values.declared | default dict }}
{{- $file := dict }}
{{- range $key := list "topics" "acls" "quotas" "schemas" "cluster" }}
{{- with index $declared $key }}{{ $file = set $file $key . }}{{ end }}
{{- end }}
{{- $secrets := $declared.secretNames | default list }}
{{- range $declared.users }}
{{- $secret := include "barnabas.userSecret" (list $ .) }}
{{- $secrets = append $secrets $secret }}
{{- $user := set (omit . "passwordSecretName") "password" (dict "file" (printf "/etc/barnabas/secrets/%s/password" $secret)) }}
{{- $file = set $file "users" (append ($file.users | default list) $user) }}
{{- end }}
{{- if and (or $file $declared.strimzi $declared.prune) (include "barnabas.starts" .) }}
{{- $name := printf "%s-declared" (include "barnabas.name" .) }}
{{- $transientName := "" }}
{{- if not (include "barnabas.runsHooks" .) }}{{ $transientName = include "barnabas.repeatedJobName" (list . "apply") }}{{ end }}
{{- $files := dict "declared.yaml" $file }}
{{- range $i, $object := $declared.strimzi }}{{ $_ := set $files (printf "strimzi-%d.yaml" $i) $object }}{{ end }}
{{- $items := list }}
{{- $env := list (dict "name" "BARNABAS_SECRETS_DIR" "value" "/etc/barnabas/secrets") }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "barnabas.metadata" (list .) | nindent 2 }}
data:
  {{- range $path, $content := $files }}
  {{- $key := list $transientName $path | compact | join "." }}
  {{- $items = append $items (dict "key" $key "path" $path) }}
  {{ $key }}: | {{- toYaml $content | nindent 4 }}
  {{- end }}
  {{- with $transientName }}
  {{- $env = append $env (dict "name" "IS_CURRENT" "valueFrom" (dict "configMapKeyRef" (dict "name" $name "key" .))) }}
  job: {{ . }}
  {{ . }}: "true"
  {{- end }}
{{- $volumes := list (dict "name" "declared" "configMap" (dict "name" $name "items" $items)) }}
{{- $mounts := list (dict "name" "declared" "mountPath" "/etc/barnabas/declared") }}
{{- range $i, $secret := uniq $secrets }}
{{- $volumes = append $volumes (dict "name" (print "password-" $i) "secret" (dict "secretName" $secret)) }}
{{- $mounts = append $mounts (dict "name" (print "password-" $i) "mountPath" (print "/etc/barnabas/secrets/" $secret)) }}
{{- end }}
{{- $apply := list "barnabas" "apply" "-f" "/etc/barnabas/declared" "--execute" }}
{{- if $declared.prune }}{{ $apply = append $apply "--prune" }}{{ end }}
{{- range $declared.prune }}{{ $apply = append $apply (print "--prefix=" .) }}{{ end }}
{{- $confirmed := $apply }}
{{- range $declared.confirm }}{{ $confirmed = append $confirmed (print "--confirm=" .) }}{{ end }}
{{- $wait := list "barnabas" "cluster" "status" "--brokers" (toString (int .Values.replicas)) "--wait" "10m" "--available" }}
{{- /* A confirmation was given for one upgrade. At a rollback it could delete a topic that has been created again. */}}
{{- $jobs := list (list "apply" "post-install,post-upgrade" $confirmed) }}
{{- if not $transientName }}{{ $jobs = append $jobs (list "apply-back" "post-rollback" $apply) }}{{ end }}
{{- range $jobs }}
---
{{ include "barnabas.adminJob" (dict "root" $ "name" (first .) "hook" (index . 1) "weight" 10 "retries" 2 "steps" (list $wait (last .))
  "volumes" $volumes "mounts" $mounts "env" $env "transientName" $transientName) }}
{{- end }}
{{- end }}
