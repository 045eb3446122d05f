{{- /*
An earlier chart made this Secret itself. Helm would delete it if it left the manifests, and the brokers would get another one.
*/ -}}
{{- $existing := lookup "v1" "Secret" .Release.Namespace (include "barnabas.clusterSecret" .) }}
{{- if and (not .Values.clusterSecretName) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $existing) .Release.Name) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $existing.metadata.name }}
  {{- include "barnabas.metadata" (list .) | nindent 2 }}
data: {{- toYaml $existing.data | nindent 2 }}
{{- end }}
