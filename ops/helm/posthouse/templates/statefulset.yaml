{{- include "posthouse.defaults" . }}
{{- include "posthouse.checkAliases" . }}
{{- include "posthouse.checkLabels" . }}
{{- include "posthouse.checkRegion" . }}
{{- include "posthouse.checkImmutable" . }}
{{- $backup := .Values.backup }}
{{- $name := include "posthouse.name" . }}
{{- $certificates := .Values.certificates }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "posthouse.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No pod is ready before all have started. Upgrades still go one by one.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "posthouse.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "posthouse.selector" . | nindent 8 }}
        {{- with merge dict (.Values.podLabels | default dict) .Values.commonLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        {{- if $backup.enabled }}
        kubectl.kubernetes.io/default-container: posthouse
        {{- end }}
        checksum/config: {{ include "posthouse.toml" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "posthouse.pod" . | nindent 6 }}
      {{- if or .Values.serviceAccount.create .Values.serviceAccount.name }}
      serviceAccountName: {{ .Values.serviceAccount.name | default $name | quote }}
      {{- end }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ add .Values.shutdown.delaySeconds .Values.shutdown.drainSeconds 15 }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $key, $rule := dict "topology.kubernetes.io/zone" .Values.spread.zones "kubernetes.io/hostname" .Values.spread.machines }}
        {{- if $rule }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $rule }}
          labelSelector:
            matchLabels:
              {{- include "posthouse.selector" $ | nindent 14 }}
        {{- end }}
        {{- end }}
      {{- if $backup.enabled }}
      initContainers:
        - name: restore
          image: {{ include "posthouse.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [sh, -c, {{ .Files.Get "files/restore.sh" | quote }}, restore.sh]
          env:
            - name: POSTHOUSE_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ toJson .Values.resources }}
          securityContext: {{ toJson .Values.securityContext }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/posthouse}
            - {name: node-backups, mountPath: /var/backups/posthouse, readOnly: true}
            - {name: restore-request, mountPath: /request, readOnly: true}
            - {name: restore-key, mountPath: /recovery, readOnly: true}
      {{- end }}
      containers:
        - name: posthouse
          image: {{ include "posthouse.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # The image's entry point has the init process. These arguments replace its default flags.
          args: [--config, $(POSTHOUSE_CONFIG)]
          env:
            - {name: POSTHOUSE_CONFIG, value: /etc/posthouse/config/posthouse.toml}
            - {name: POSTHOUSE_ADMIN_SOCKET, value: /run/posthouse/admin.sock}
            {{- if not $backup.enabled }}
            - {name: BACKUP_VOLUME, value: none}
            {{- end }}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POSTHOUSE_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POSTHOUSE_CLUSTER_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: POSTHOUSE_CLUSTER_EXPECT
              valueFrom: {configMapKeyRef: {name: {{ $name }}, key: expect}}
            - name: POSTHOUSE_CLUSTER_ADVERTISE
              {{- if eq .Values.advertise "ip" }}
              value: "[$(POD_IP)]:7000"
              {{- else if .Values.region.host }}
              value: "{{ .Values.region.host }}:7000"
              {{- else }}
              value: "{node}.{{ include "posthouse.headless" . }}:7000"
              {{- end }}
            - {name: POSTHOUSE_PUBLIC_HOST, value: {{ .Values.publicHost | default "$(POD_IP)" | quote }}}
            {{- if .Values.tls.secretName }}
            - {name: POSTHOUSE_TLS_CERT, value: /etc/posthouse/tls/tls.crt}
            - {name: POSTHOUSE_TLS_KEY, value: /etc/posthouse/tls/tls.key}
            {{- else }}
            - {name: POSTHOUSE_TLS_CERT, value: /etc/posthouse/cluster/$(POSTHOUSE_NODE_NAME).pem}
            - {name: POSTHOUSE_TLS_KEY, value: /etc/posthouse/cluster/$(POSTHOUSE_NODE_NAME).key}
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: tls-cluster, containerPort: 7000}
            - {name: http-probes, containerPort: 8081}
            {{- range include "posthouse.ports" . | fromYamlArray }}
            - {name: {{ .name }}, containerPort: {{ .port }}, protocol: {{ .protocol }}}
            {{- end }}
          # A restart does not help a node that waits for others, so it gets a day.
          startupProbe:
            httpGet: {path: /startupz, port: http-probes}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 43200
          readinessProbe:
            httpGet: {path: /readyz/reads, port: http-probes}
            periodSeconds: 3
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /livez, port: http-probes}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            preStop:
              exec: {command: [sleep, {{ .Values.shutdown.delaySeconds | quote }}]}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ toJson .Values.resources }}
          securityContext: {{ toJson .Values.securityContext }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/posthouse}
            - {name: run, mountPath: /run/posthouse}
            - {name: config, mountPath: /etc/posthouse/config, readOnly: true}
            - {name: cluster, mountPath: /etc/posthouse/cluster, readOnly: true}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/posthouse/tls, readOnly: true}
            {{- end }}
            {{- if $backup.enabled }}
            - {name: node-backups, mountPath: /var/backups/posthouse}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: run
          emptyDir: {medium: Memory}
        - name: config
          configMap: {name: {{ $name }}}
        - name: cluster
          projected:
            defaultMode: 0440
            sources:
              {{- if eq $certificates.source "job" }}
              - secret: {name: {{ $name }}-nodes}
              {{- else if eq $certificates.source "secret" }}
              - secret: {name: {{ required "certificates.secretName is required with source secret" $certificates.secretName | quote }}}
              {{- else }}
              {{- range until (int $certificates.certManager.nodes) }}
              - secret:
                  name: {{ $name }}-{{ . }}-tls
                  items:
                    - {key: tls.crt, path: {{ $name }}-{{ . }}.pem}
                    - {key: tls.key, path: {{ $name }}-{{ . }}.key}
                    {{- if eq . 0 }}
                    - {key: ca.crt, path: ca.pem}
                    {{- end }}
              {{- end }}
              {{- end }}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- if $backup.enabled }}
        - name: restore-request
          configMap: {name: {{ $name }}-restore, optional: true}
        - name: restore-key
          secret: {secretName: {{ $name }}-restore, optional: true}
        {{- with $backup.existingClaim }}
        - name: node-backups
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  # These are immutable, so they have no labels.
  volumeClaimTemplates:
    {{- range $claim, $volume := include "posthouse.claims" . | fromYaml }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: {{ $claim }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $volume.size }}
    {{- end }}
