{{- if ((.Values.tls).issuerRef).name }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "barnabas.name" . }}
  {{- include "barnabas.metadata" (list .) | nindent 2 }}
spec:
  secretName: {{ include "barnabas.tlsSecret" . }}
  issuerRef: {{- toYaml .Values.tls.issuerRef | nindent 4 }}
  dnsNames: # wildcards, so that a new broker needs no new certificate
    - "*.{{ include "barnabas.domain" . }}"
    {{- with (.Values.external).domain }}
    - "*.{{ . }}"
    {{- end }}
    {{- without (include "barnabas.sharedHosts" . | splitList ",") "localhost" | toYaml | nindent 4 }}
  usages: [digital signature, server auth{{ if not (.Values.security).enabled }}, client auth{{ end }}]
  privateKey: {algorithm: ECDSA, encoding: PKCS8, rotationPolicy: Always}
  additionalOutputFormats:
    - type: CombinedPEM
{{- end }}
