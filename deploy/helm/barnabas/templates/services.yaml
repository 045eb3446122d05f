# Clients bootstrap here.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "barnabas.name" . }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  selector: {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    - name: clients
      port: {{ .Values.listener.port }}
      targetPort: clients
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
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    - name: clients
      port: {{ .Values.listener.port }}
    - name: controller
      port: 9093
