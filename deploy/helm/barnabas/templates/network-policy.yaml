{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "barnabas.name" . }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "barnabas.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: clients
        - port: controller
      from:
        - podSelector:
            matchLabels: {{- include "barnabas.selector" . | nindent 14 }}
    - ports:
        - port: clients
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with omit (include "barnabas.httpPorts" . | fromYaml) "metrics-login" }}
    - ports:
        {{- range $name, $_ := . }}
        - port: {{ $name }}
        {{- end }}
      {{- with $.Values.networkPolicy.web | default $.Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports:
        - port: metrics
        {{- if ($.Values.metrics).port }}
        - port: metrics-login
        {{- end }}
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
