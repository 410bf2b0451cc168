{{- include "posthouse.defaults" . }}
{{- $backup := .Values.backup }}
{{- if $backup.enabled }}
{{- if and $backup.existingClaim (or $backup.size $backup.storageClass) }}
{{- fail "backup.size and backup.storageClass do not apply to backup.existingClaim" }}
{{- end }}
{{- if not (or $backup.existingClaim $backup.size) }}
{{- fail (printf "backup.size or backup.existingClaim is required: each node needs space for %d copies of its data (backup.keep and one more)" (add1 $backup.keep)) }}
{{- end }}
{{- if not (regexMatch `^(@(hourly|daily|midnight|weekly|monthly|every \S+)|[0-9*/,-]+( +[0-9A-Za-z*?/,-]+){4})$` $backup.schedule) }}
{{- fail (printf "backup.schedule: %q is not a cron schedule of five fields, such as \"43 2 * * *\"" $backup.schedule) }}
{{- end }}
{{- $nodes := include "posthouse.nodes" . | splitList "," }}
{{- include "posthouse.account" (dict "root" . "suffix" "-backup" "rules" (include "posthouse.execRules" $nodes | fromYamlArray)) }}
{{- /* Each node has a job of its own, so one that is down does not hold up the others. */}}
{{- range $index, $node := $nodes }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "posthouse.metadata" (list $ (printf "-backup-%d" $index)) | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  timeZone: {{ quote $backup.timeZone }}
  suspend: {{ $backup.suspend }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    {{- include "posthouse.jobMetadata" $ | nindent 4 }}
    spec:
      # The pauses between these retries add up to about ten minutes, which outlasts a pod's restart.
      backoffLimit: 6
      activeDeadlineSeconds: {{ $backup.timeoutSeconds }}
      template:
        {{- include "posthouse.jobMetadata" $ | nindent 8 }}
        spec:
          {{- include "posthouse.pod" $ | nindent 10 }}
          restartPolicy: Never
          serviceAccountName: {{ include "posthouse.name" $ }}-backup
          containers:
            - name: backup
              image: {{ $.Values.kubectlImage | quote }}
              command: [kubectl, exec, {{ $node }}, --container=posthouse, --]
              args:
                - sh
                - -c
                - {{ $.Files.Get "files/backup.sh" | quote }}
                - backup.sh
                - {{ quote $backup.keep }}
                - {{ quote $backup.timeoutSeconds }}
              {{- include "posthouse.jobContainer" $ | nindent 14 }}
{{- end }}
{{- end }}
