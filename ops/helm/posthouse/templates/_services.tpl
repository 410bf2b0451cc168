{{/* A Service's type, and the fields that depend on it. Takes the name of a section of the values, the section, and the type. */}}
{{- define "posthouse.serviceType" -}}
{{- $section := index . 1 -}}
type: {{ last . }}
{{- range $key := list "loadBalancerClass" "loadBalancerSourceRanges" "externalTrafficPolicy" }}
{{- with get $section $key }}
{{- if not (or (eq (last $) "LoadBalancer") (and (eq (last $) "NodePort") (eq $key "externalTrafficPolicy"))) }}
{{- fail (printf "%s.%s does not apply to the type %s" (first $) $key (last $)) }}
{{- end }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Each HOST:PORT at which agents outside Kubernetes reach this release. */}}
{{- define "posthouse.edges" -}}
{{- range $key := list "loadBalancer" "ingress" }}
{{- $section := get $.Values $key }}
{{- if $section.enabled }}
{{- if not $section.hosts }}{{ fail (printf "%s.hosts is required: the names that agents will use" $key) }}{{ end }}
{{- range $section.hosts }}
- "{{ . }}:{{ $section.port }}"
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Annotations by Ingress controller and ingress.tls. gRPC requires HTTP/2 to the nodes, and streams may be idle for days. */}}
{{- define "posthouse.ingressAnnotations" -}}
ingress-nginx:
  passthrough:
    nginx.ingress.kubernetes.io/ssl-passthrough: "true"
    nginx.ingress.kubernetes.io/backend-protocol: GRPCS
  terminate:
    nginx.ingress.kubernetes.io/backend-protocol: GRPCS
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "604800"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "604800"
haproxy:
  passthrough:
    haproxy.org/ssl-passthrough: "true"
    haproxy.org/timeout-server: 168h
  terminate:
    haproxy.org/server-ssl: "true"
    haproxy.org/server-proto: h2
    haproxy.org/timeout-server: 168h
{{- end -}}
