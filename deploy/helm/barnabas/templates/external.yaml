{{- /* One way in at which clients begin (the index -1), and one for each broker. */ -}}
{{- if (.Values.external).type }}
{{- $external := .Values.external }}
{{- $name := include "barnabas.name" . }}
{{- $port := include "barnabas.externalPort" . | int }}
{{- $isProxied := has $external.type (list "TLSRoute" "Ingress") }}
{{- range $index := untilStep -1 (int .Values.replicas) 1 }}
{{- $suffix := ternary "" (printf "-%d" $index) (lt $index 0) }}
{{- $service := printf "%s-external%s" $name $suffix }}
{{- $host := printf "%s%s.%s" $name $suffix (toString $external.domain) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $service }}
  {{- if $isProxied }}
  {{- include "barnabas.metadata" (list $) | nindent 2 }}
  {{- else }}
  {{- $dns := ternary dict (dict "external-dns.alpha.kubernetes.io/hostname" $host) (empty $external.domain) }}
  {{- include "barnabas.metadata" (list $ $dns $external.annotations) | nindent 2 }}
  {{- end }}
spec:
  selector: {{- include "barnabas.selector" $ | nindent 4 }}
  {{- if ge $index 0 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}{{ $suffix }}
  publishNotReadyAddresses: true # a broker leads partitions before all its replicas are in sync
  {{- end }}
  {{- if not $isProxied }}
  type: {{ $external.type }}
  {{- /*
  Local keeps the client's address, for ACLs and limits. Without a domain it also makes a node's port lead to a broker whose certificate
  has that node's address. A name for a node port may lead to any node, except through a proxy that the brokers know by its address.
  */}}
  externalTrafficPolicy: {{ if and (eq $external.type "NodePort") $external.domain (not $external.proxyProtocolNetworks) }}Cluster{{ else }}Local{{ end }}
  {{- end }}
  {{- range $key := list "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{- with index $external $key }}
  {{- toYaml (dict $key .) | nindent 2 }}
  {{- end }}
  {{- end }}
  ports:
    - name: external
      port: {{ ternary $port 9094 (eq $external.type "LoadBalancer") }}
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $port 1 $index }}
      {{- end }}
{{- if eq $external.type "TLSRoute" }}
---
apiVersion: gateway.networking.k8s.io/{{ $external.tlsRouteVersion | default "v1" }}
kind: TLSRoute
metadata:
  name: {{ $service }}
  {{- include "barnabas.metadata" (list $ $external.annotations) | nindent 2 }}
spec:
  parentRefs: {{- toYaml $external.parentRefs | nindent 4 }}
  hostnames: [{{ $host }}]
  rules:
    - backendRefs:
        - {name: {{ $service }}, port: 9094}
{{- else if eq $external.type "Ingress" }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $service }}
  {{- $passthrough := dict "nginx.ingress.kubernetes.io/ssl-passthrough" "true" "haproxy.org/ssl-passthrough" "true" }}
  {{- include "barnabas.metadata" (list $ $passthrough $external.annotations) | nindent 2 }}
spec:
  {{- with $external.ingressClassName }}
  ingressClassName: {{ quote . }}
  {{- end }}
  rules:
    - host: {{ $host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: {{ $service }}, port: {number: 9094}}
{{- end }}
{{- end }}
{{- end }}
