{{- include "posthouse.defaults" . }}
{{- if .Values.scaling.hooks }}
{{- $name := include "posthouse.name" . }}
{{- $before := "pre-upgrade,pre-rollback" }}
{{- $after := "post-upgrade,post-rollback" }}
{{- $first := print $name "-0" }}
{{- /* Unlike Argo CD, Helm starts the second job without waiting for the pods. It is left out if an upgrade repairs or creates them. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and (eq (int .spec.replicas) (int $.Values.replicas)) (lt (int .status.readyReplicas) (int .spec.replicas)) }}
{{- $after = "post-rollback" }}
{{- end }}
{{- else }}
{{- if and (include "posthouse.seesCluster" .) (not (lookup "v1" "Pod" .Release.Namespace $first)) }}
{{- $after = "post-rollback" }}
{{- end }}
{{- end }}
{{- $immutable := include "posthouse.application" . }}
{{- range $claim, $volume := include "posthouse.claims" . | fromYaml }}
{{- $immutable = printf "%s %s:%s:%s" $immutable $claim ($volume.storageClass | default "") $volume.size }}
{{- end }}
{{- $rules := include "posthouse.resizeRules" . | fromYamlArray }}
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
      {{- if eq $step "drain" }}
      volumes:
        - name: shell
          emptyDir: {}
      initContainers:
        - name: copy-shell
          image: {{ include "posthouse.image" $ | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [sh, -c, {{ $.Files.Get "files/copy-shell.sh" | quote }}, copy-shell.sh]
          {{- include "posthouse.jobContainer" $ | nindent 10 }}
          volumeMounts:
            - {name: shell, mountPath: /shell}
        - name: check-settings
          image: {{ include "posthouse.image" $ | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [sh, -c, {{ $.Files.Get "files/check-settings.sh" | quote }}, check-settings.sh]
          args: [{{ include "posthouse.toml" $ | quote }}]
          {{- include "posthouse.jobContainer" $ | nindent 10 }}
          volumeMounts:
            - {name: shell, mountPath: /shell}
      {{- end }}
      containers:
        - name: {{ $step }}
          image: {{ $.Values.kubectlImage | quote }}
          {{- if eq $step "drain" }}
          volumeMounts:
            - {name: shell, mountPath: /shell, readOnly: true}
          command:
            - /shell/loader
            - --library-path
            - /shell
            - /shell/sh
            - -c
            - {{ $.Files.Get "files/drain.sh" | quote }}
            - drain.sh
            - {{ $name }}
            - {{ quote $.Values.replicas }}
            - {{ quote $immutable }}
          {{- else }}
          command: [kubectl, exec, {{ $first }}, --container=posthouse, --]
          {{- end }}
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
