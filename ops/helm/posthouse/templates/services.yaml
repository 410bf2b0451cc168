{{- include "posthouse.defaults" . }}
apiVersion: v1
kind: Service
metadata:
  {{- include "posthouse.metadata" (list . "-nodes" (dict "app.kubernetes.io/component" "node")) | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "posthouse.selector" . | nindent 4 }}
  ports:
    - {name: tls-cluster, port: 7000, targetPort: tls-cluster}
    - {name: http-probes, port: 8081, targetPort: http-probes}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "posthouse.metadata" (list . "") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- include "posthouse.serviceType" (list "service" .Values.service .Values.service.type) | nindent 2 }}
  selector:
    {{- include "posthouse.selector" . | nindent 4 }}
  ports:
    {{- range include "posthouse.ports" . | fromYamlArray }}
    - {name: {{ .name }}, port: {{ .port }}, protocol: {{ .protocol }}, targetPort: {{ .name }}}
    {{- end }}
