{{- include "posthouse.defaults" . }}
{{- if eq .Values.certificates.source "cert-manager" }}
{{- $name := include "posthouse.name" . }}
{{- $cluster := include "posthouse.cluster" . }}
{{- $chosen := .Values.certificates.certManager }}
{{- if gt (int .Values.replicas) (int $chosen.nodes) }}
{{- fail "replicas is above certificates.certManager.nodes: raise that first" }}
{{- end }}
{{- if not $chosen.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "posthouse.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "posthouse.metadata" (list . "-issuer") | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}
  secretName: {{ $name }}-issuer
  duration: 87600h
  # A renewal keeps the key, so that old and new certificates verify each other.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "posthouse.metadata" (list . "") | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-issuer}
{{- end }}
{{- range until (int $chosen.nodes) }}
{{- $node := printf "%s-%d" $name . }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "posthouse.metadata" (list $ (printf "-%d" .)) | nindent 2 }}
spec:
  commonName: {{ $node }}
  secretName: {{ $node }}-tls
  duration: {{ mul $.Values.certificates.days 24 }}h
  renewBefore: {{ mul $.Values.certificates.days 12 }}h
  # The node's id is the one that `posthouse tls cluster` gives it.
  uris: ["posthouse://{{ $cluster }}/node/{{ printf "%s/%s" $cluster $node | sha256sum | trunc 16 }}"]
  {{- $addresses := list }}
  dnsNames:
    {{- range include "posthouse.hosts" $ | replace "{node}" $node | splitList "," }}
    {{- if regexMatch "^[0-9.]+$" . }}
    {{- $addresses = append $addresses . }}
    {{- else }}
    - {{ quote . }}
    {{- end }}
    {{- end }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {{ $chosen.issuerRef | default (dict "name" $name) | toJson }}
{{- end }}
{{- end }}
