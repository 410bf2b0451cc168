{{- include "posthouse.defaults" . }}
{{- $ingress := .Values.ingress }}
{{- if $ingress.enabled }}
{{- if not $ingress.controller }}
{{- fail "ingress.controller is required: ingress-nginx, haproxy, or other with your own annotations for gRPC" }}
{{- end }}
{{- if and $ingress.secretName (eq $ingress.tls "passthrough") }}
{{- fail "ingress.secretName requires ingress.tls=terminate; with passthrough, the nodes show tls.secretName" }}
{{- end }}
{{- $preset := include "posthouse.ingressAnnotations" . | fromYaml | dig $ingress.controller $ingress.tls dict }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "posthouse.metadata" (list . "") | nindent 2 }}
  annotations: {{ mergeOverwrite $preset $ingress.annotations | toJson }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: {{ toJson $ingress.hosts }}
      {{- with $ingress.secretName }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    {{- range $ingress.hosts }}
    {{- if regexMatch "^[0-9.]+$" . }}{{ fail (printf "ingress.hosts: %s is an IP address, and an Ingress requires names" .) }}{{ end }}
    - host: {{ quote . }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "posthouse.name" $ }}
                port: {name: https-edge}
    {{- end }}
{{- end }}
