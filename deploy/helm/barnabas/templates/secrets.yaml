{{- /*
A job generates the Secrets that are missing, so no rendering has one. They stay after helm uninstall, as the data does. A single broker
has the secret of the cluster too, so that others can join. The job fails if kept volumes need a password that is missing.
*/ -}}
{{- $name := include "barnabas.name" . }}
{{- $args := list }}
{{- $rules := list (dict "apiGroups" (list "") "resources" (list "secrets") "verbs" (list "create")) }}
{{- if and (not .Values.standalone) (not .Values.clusterSecretName) }}
{{- $args = append $args (printf "--random=%s/secret" (include "barnabas.clusterSecret" .)) }}
{{- end }}
{{- if (.Values.security).enabled }}
{{- range list "admin" "node" "job" }}{{ $args = append $args (printf "--random=%s-%s/password" $name .) }}{{ end }}
{{- $args = append $args (printf "--key=%s-audit" $name) }}
{{- $args = append $args (print "--secure=" $name) }}
{{- if not (include "barnabas.runsHooks" .) }}{{ $args = append $args "--beside-pods" }}{{ end }}
{{- $rules = concat $rules (list (dict "apiGroups" (list "") "resources" (list "persistentvolumeclaims" "pods") "verbs" (list "get"))
  (dict "apiGroups" (list "apps") "resources" (list "statefulsets") "resourceNames" (list $name) "verbs" (list "get"))) }}
{{- end }}
{{- with include "barnabas.authoritySecret" . }}
{{- $args = append $args (print "--authority=" .) }}
{{- end }}
{{- range (.Values.declared).users }}
{{- if not .passwordSecretName }}
{{- $args = append $args (printf "--random=%s/password" (include "barnabas.userSecret" (list $ .))) }}
{{- end }}
{{- end }}
{{- if $args }}
{{ include "barnabas.hookAccount" (concat (list . (print $name "-secrets") "pre-install,pre-upgrade") $rules) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "barnabas.repeatedJobName" (list . "secrets") }}
  {{- include "barnabas.metadata" (list . (include "barnabas.jobHook" (list "pre-install,pre-upgrade" -10) | fromYaml)) | nindent 2 }}
spec:
  podFailurePolicy: # a rejection is not retried
    rules: [{action: FailJob, onExitCodes: {operator: In, values: [78]}}]
  template:
    metadata: {{- include "barnabas.jobPodMetadata" . | nindent 6 }}
    spec:
      {{- include "barnabas.podSettings" (list . .Values.jobs) | nindent 6 }}
      restartPolicy: Never
      serviceAccountName: {{ $name }}-secrets
      containers:
        - name: secrets
          {{- include "barnabas.jobContainer" . | nindent 10 }}
          command: [barnabas, kubernetes, create-secrets]
          {{- /* Argo CD would take a Secret with the label app.kubernetes.io/instance for its own, and prune it. */}}
          args: {{- append $args (print "--label=barnabas/cluster=" $name) | toYaml | nindent 12 }}
{{- end }}
