{{- include "posthouse.defaults" . }}
{{- $name := include "posthouse.name" . }}
{{- if .Values.loadBalancer.enabled }}
apiVersion: v1
kind: Service
metadata:
  {{- include "posthouse.metadata" (list . "-public") | nindent 2 }}
  annotations: {{ toJson .Values.loadBalancer.annotations }}
spec:
  {{- include "posthouse.serviceType" (list "loadBalancer" .Values.loadBalancer "LoadBalancer") | nindent 2 }}
  selector:
    {{- include "posthouse.selector" . | nindent 4 }}
  ports:
    - {name: https, port: {{ .Values.loadBalancer.port }}, targetPort: https-edge}
{{- end }}
{{- if .Values.podServices.enabled }}
{{- if not .Values.region.host }}{{ fail "podServices.enabled requires region.host, the services' names in DNS" }}{{ end }}
{{- range until (int .Values.replicas) }}
{{- $node := printf "%s-%d" $name . }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "posthouse.metadata" (list $ (printf "-%d" .)) | nindent 2 }}
  annotations: {{ toJson $.Values.podServices.annotations | replace "{node}" $node }}
spec:
  {{- include "posthouse.serviceType" (list "podServices" $.Values.podServices $.Values.podServices.type) | nindent 2 }}
  # Other nodes must reach a pod while it joins, and while it hands its slots over.
  publishNotReadyAddresses: true
  selector:
    {{- include "posthouse.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $node }}
  ports:
    - {name: tls-cluster, port: 7000, targetPort: tls-cluster}
{{- end }}
{{- end }}
