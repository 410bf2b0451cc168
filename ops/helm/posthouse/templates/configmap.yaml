apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "posthouse.metadata" (list . "") | nindent 2 }}
data:
  expect: {{ .Values.replicas | quote }}
  posthouse.toml: |
    {{- include "posthouse.toml" . | trim | nindent 4 }}
