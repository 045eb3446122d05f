{{/* Written by make generate from internal/config/secure_settings.go. Do not edit. */}}
{{- define "barnabas.secureSettings" -}}
security.profile: strict
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
sasl.enabled.mechanisms: SCRAM-SHA-512
{{- end -}}
