{{/* The client ports, each with the setting that opens it. */}}
{{- define "posthouse.ports" -}}
- {name: tls-grpc, port: 5443, protocol: TCP, setting: grpc_tls}
- {name: https, port: 8443, protocol: TCP, setting: http_tls}
{{- if or .Values.loadBalancer.enabled .Values.ingress.enabled }}
- {name: https-edge, port: 9443, protocol: TCP, setting: edge_tls}
{{- end }}
{{- if .Values.service.plaintext }}
- {name: grpc, port: 5000, protocol: TCP, setting: grpc}
- {name: http, port: 8080, protocol: TCP, setting: http}
{{- end }}
{{- if .Values.service.quic }}
- {name: quic, port: 4443, protocol: UDP, setting: quic}
{{- end }}
{{- if .Values.service.registry }}
- {name: grpc-registry, port: 50052, protocol: TCP, setting: registry.listen}
{{- end }}
{{- end -}}

{{/* Takes a dict, a prefix and nested settings, and puts these into the dict by their dotted names. */}}
{{- define "posthouse.flatten" -}}
{{- range $key, $value := last . -}}
{{- $name := print (index $ 1) $key -}}
{{- if kindIs "map" $value -}}
{{- include "posthouse.flatten" (list (first $) (print $name ".") $value) -}}
{{- else if not (kindIs "invalid" $value) -}}
{{- $_ := set (first $) $name $value -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The configuration of every node. It does not depend on `replicas`, so scaling restarts no pod. */}}
{{- define "posthouse.toml" -}}
{{- $any := ternary "[::]" "0.0.0.0" .Values.ipv6 -}}
{{- $seeds := list (print (include "posthouse.headless" .) ".:7000") -}}
{{- range omit .Values.region.seeds .Values.region.name }}{{ $seeds = concat $seeds . }}{{ end -}}
{{- $fixed := dict
  "data" "/var/lib/posthouse/data"
  "drain" (printf "%ds" (int .Values.shutdown.drainSeconds))
  "probes.listen" (print $any ":8081")
  "cluster.listen" (print $any ":7000")
  "cluster.seeds" $seeds
  "cluster.cert_dir" "/etc/posthouse/cluster" -}}
{{- range include "posthouse.ports" . | fromYamlArray -}}
{{- $_ := set $fixed .setting (printf "%s:%d" $any (int .port)) -}}
{{- end -}}
{{- /* A mesh's proxy and `kubectl port-forward` bring remote callers from loopback. */ -}}
{{- $chosen := dict "admin_loopback" "token" "grpc" "off" "http" "off"
  "insecure" (or .Values.service.plaintext .Values.service.registry)
  "probes.metrics" .Values.serviceMonitor.enabled -}}
{{- with .Values.region.name -}}
{{- $_ := set $fixed "cluster.region" . -}}
{{- $_ := set $chosen "cluster.profile" "wan" -}}
{{- end -}}
{{- with include "posthouse.edges" . | fromYamlArray -}}
{{- $_ := set $chosen "public.edges" (concat (slice . 0 1) $.Values.region.edges | uniq) -}}
{{- end -}}
{{- $given := dict -}}
{{- include "posthouse.flatten" (list $given "" .Values.settings) -}}
{{- $variables := list "node_name" "admin_socket" "tls.cert" "tls.key" "public.host" "cluster.advertise" "cluster.expect" "cluster.zone" -}}
{{- range $key, $value := $given -}}
{{- if or (hasKey $fixed $key) (has $key $variables) }}{{ fail (printf "settings: the chart sets %s; see values.yaml" $key) }}{{ end -}}
{{- $_ := set $chosen $key $value -}}
{{- end -}}
{{- range $key, $value := mergeOverwrite $chosen $fixed }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end -}}
