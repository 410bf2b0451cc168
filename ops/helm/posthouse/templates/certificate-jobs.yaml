{{- include "posthouse.defaults" . }}
{{- if eq .Values.certificates.source "job" }}
{{- $name := include "posthouse.name" . }}
{{- $events := "pre-install,pre-upgrade,pre-rollback" }}
{{- $rules := list (dict "apiGroups" (list "") "resources" (list "secrets") "verbs" (list "get" "create" "patch")
  "resourceNames" (list (print $name "-ca") (print $name "-nodes"))) }}
{{- include "posthouse.account" (dict "root" . "suffix" "-issue" "rules" $rules "events" $events) }}
{{- include "posthouse.account" (dict "root" . "suffix" "-renew" "rules" $rules) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "posthouse.metadata" (list . "-issue") | nindent 2 }}
  {{- include "posthouse.hook" (list $events 0) | nindent 2 }}
spec:
  {{- include "posthouse.certificateJob" (list . "-issue") | nindent 2 }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "posthouse.metadata" (list . "-renew") | nindent 2 }}
spec:
  schedule: {{ .Values.certificates.schedule | quote }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    {{- include "posthouse.jobMetadata" . | nindent 4 }}
    spec:
      {{- include "posthouse.certificateJob" (list . "-renew") | nindent 6 }}
{{- end }}
