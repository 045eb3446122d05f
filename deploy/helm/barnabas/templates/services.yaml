# Clients bootstrap here.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "barnabas.name" . }}
  {{- include "barnabas.metadata" (list . (.Values.service).annotations) | nindent 2 }}
spec:
  selector: {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    - name: clients
      port: {{ .Values.listener.port }}
      targetPort: clients
    {{- range $name, $port := include "barnabas.furtherPorts" . | fromYaml }}
    {{- if hasPrefix "clients" $name }}
    - name: {{ $name }}
      port: {{ $port }}
      targetPort: {{ $name }}
    {{- end }}
    {{- end }}
  {{- with omit (include "barnabas.httpPorts" . | fromYaml) "metrics-login" }}
    {{- range $name, $port := . }}
    - name: {{ $name }}
      port: {{ $port }}
      targetPort: {{ $name }}
    {{- end }}
  sessionAffinity: ClientIP # a session of the console and a consumer of the REST API exist on one broker
  {{- end }}
---
# Gives each broker a name, also before it is ready: the metadata quorum needs that.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "barnabas.name" . }}-nodes
  {{- include "barnabas.metadata" (list .) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    - name: clients
      port: {{ .Values.listener.port }}
    - name: controller
      port: 9093
{{- if not .Values.standalone }}
---
# Lists the ready brokers. A broker that reaches no others learns from it whether it is isolated, or the last one left.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "barnabas.name" . }}-ready
  {{- include "barnabas.metadata" (list .) | nindent 2 }}
spec:
  clusterIP: None
  selector: {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    - name: clients
      port: {{ .Values.listener.port }}
{{- end }}
{{- /* A Service for each HTTP listener, so that one can be published without the others. */}}
{{- $ports := include "barnabas.httpPorts" . | fromYaml }}
{{- if and (.Values.metrics).anonymous (not (hasKey $ports "metrics-login")) }}{{ $ports = set $ports "metrics" 9644 }}{{ end }}
{{- range $section, $names := dict "console" (pick $ports "console") "http" (pick $ports "http" "http-2") "metrics" (pick $ports "metrics" "metrics-login") }}
{{- if $names }}
{{- $service := (index $.Values $section).service | default dict }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "barnabas.name" $ }}-{{ $section }}
  {{- include "barnabas.metadata" (list $ $service.annotations) | nindent 2 }}
spec:
  selector: {{- include "barnabas.selector" $ | nindent 4 }}
  {{- if eq $section "metrics" }}
  clusterIP: None # each broker has its own metrics
  publishNotReadyAddresses: true
  {{- else }}
  type: {{ $service.type | default "ClusterIP" }}
  sessionAffinity: ClientIP
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  ports:
    {{- range $name, $port := $names }}
    - name: {{ $name }}
      port: {{ $port }}
      targetPort: {{ $name }}
    {{- end }}
{{- end }}
{{- end }}
