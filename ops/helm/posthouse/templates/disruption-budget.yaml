{{- include "posthouse.defaults" . }}
{{- if .Values.disruptionBudget }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "posthouse.metadata" (list . "") | nindent 2 }}
spec:
  # A slot has three replicas in a cluster of any size.
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: {{ .Values.unhealthyPodEvictionPolicy | default "AlwaysAllow" }}
  selector:
    matchLabels:
      {{- include "posthouse.selector" . | nindent 6 }}
{{- end }}
