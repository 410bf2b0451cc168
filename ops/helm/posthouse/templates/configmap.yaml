{{- include "posthouse.defaults" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "posthouse.metadata" (list . "") | nindent 2 }}
data:
  # With 0, nodes only join a cluster.
  expect: {{ ternary .Values.replicas 0 (and .Values.region.bootstrap (eq .Values.region.name .Values.region.first)) | quote }}
  posthouse.toml: |
    {{- include "posthouse.toml" . | trim | nindent 4 }}
