apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "barnabas.name" . }}
  {{- include "barnabas.metadata" (list .) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "barnabas.selector" . | nindent 6 }}
