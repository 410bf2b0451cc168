{{- include "posthouse.defaults" . }}
{{- $policy := .Values.networkPolicy }}
{{- if $policy.enabled }}
{{- if and .Values.serviceMonitor.enabled (not $policy.monitoring) }}
{{- fail "networkPolicy.monitoring is required with serviceMonitor.enabled: the policy would block Prometheus" }}
{{- end }}
{{- if and .Values.region.name (not $policy.regions) }}
{{- fail "networkPolicy.regions is required with region.name: the policy would block the other regions" }}
{{- end }}
{{- $own := dict "matchLabels" (include "posthouse.selector" . | fromYaml) }}
{{- $nodes := prepend $policy.regions (dict "podSelector" $own) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "posthouse.metadata" (list . "") | nindent 2 }}
spec:
  podSelector: {{ toJson $own }}
  policyTypes: [Ingress{{ if $policy.restrictEgress }}, Egress{{ end }}]
  # A kubelet's probes pass every policy.
  ingress:
    - ports: [{port: 7000}]
      from: {{ toJson $nodes }}
    {{- range include "posthouse.ports" . | fromYamlArray }}
    - ports: [{port: {{ .port }}, protocol: {{ .protocol }}}]
      {{- with ternary $policy.edge $policy.clients (eq .setting "edge_tls") }}
      from: {{ toJson . }}
      {{- end }}
    {{- end }}
    {{- with $policy.monitoring }}
    - ports: [{port: 8081}]
      from: {{ toJson . }}
    {{- end }}
    {{- with $policy.extraIngress }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- if $policy.restrictEgress }}
  egress:
    - ports: [{port: 7000}]
      to: {{ toJson $nodes }}
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    {{- with $policy.extraEgress }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- else if $policy.extraEgress }}
  {{- fail "networkPolicy.extraEgress requires networkPolicy.restrictEgress" }}
  {{- end }}
{{- end }}
