{{- include "posthouse.defaults" . }}
{{- if .Values.scaling.hooks }}
{{- $name := include "posthouse.name" . }}
{{- $before := "pre-upgrade,pre-rollback" }}
{{- $after := "post-upgrade,post-rollback" }}
{{- /* The jobs need the first pod, and must not block an upgrade that repairs it. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and (eq (int .spec.replicas) (int $.Values.replicas)) (lt (int .status.readyReplicas) (int .spec.replicas)) }}
{{- $before = "pre-rollback" }}
{{- $after = "post-rollback" }}
{{- end }}
{{- end }}
{{- $rules := include "posthouse.execRules" (list (print $name "-0")) | fromYamlArray }}
{{- include "posthouse.account" (dict "root" . "suffix" "-resize" "rules" $rules "events" (print $before "," $after)) }}
{{- range $step, $events := dict "drain" $before "forget" $after }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "posthouse.metadata" (list $ (print "-" $step)) | nindent 2 }}
  {{- include "posthouse.hook" (list $events 1) | nindent 2 }}
spec:
  backoffLimit: 4
  activeDeadlineSeconds: {{ $.Values.scaling.timeoutSeconds }}
  template:
    {{- include "posthouse.jobMetadata" $ | nindent 4 }}
    spec:
      {{- include "posthouse.pod" $ | nindent 6 }}
      restartPolicy: Never
      serviceAccountName: {{ $name }}-resize
      containers:
        - name: {{ $step }}
          image: {{ $.Values.kubectlImage | quote }}
          command: [kubectl, exec, {{ $name }}-0, --container=posthouse, --]
          args:
            - sh
            - -c
            - {{ $.Files.Get "files/resize.sh" | quote }}
            - resize.sh
            - {{ $name }}-
            - {{ include "posthouse.nodes" $ }}
            - --yes
            - --wait={{ $.Values.scaling.timeoutSeconds }}s
            {{- if eq $step "forget" }}
            - --forget
            {{- end }}
          {{- include "posthouse.jobContainer" $ | nindent 10 }}
{{- end }}
{{- end }}
