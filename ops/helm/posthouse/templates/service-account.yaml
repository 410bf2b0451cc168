{{- include "posthouse.defaults" . }}
{{- $account := .Values.serviceAccount }}
{{- if $account.create }}
{{- $metadata := include "posthouse.metadata" (list . "") | fromYaml }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- set $metadata "name" ($account.name | default $metadata.name) | toYaml | nindent 2 }}
  annotations: {{ toJson $account.annotations }}
automountServiceAccountToken: false
{{- else if $account.annotations }}
{{- fail "serviceAccount.annotations requires serviceAccount.create" }}
{{- end }}
