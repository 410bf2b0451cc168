{{/* The name of the StatefulSet, of the client service, and of the cluster in its certificates. */}}
{{- define "posthouse.name" -}}
{{- $usual := ternary .Release.Name (printf "%s-posthouse" .Release.Name) (contains "posthouse" .Release.Name) -}}
{{- $name := .Values.fullnameOverride | default $usual -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" $name) -}}
{{- fail (printf "%s is not a letter and up to 39 of a-z, 0-9 and -: set fullnameOverride" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "posthouse.headless" -}}
{{ include "posthouse.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The pods' names, with commas. */}}
{{- define "posthouse.nodes" -}}
{{- range $index := until (int .Values.replicas) }}{{ if $index }},{{ end }}{{ include "posthouse.name" $ }}-{{ $index }}{{ end -}}
{{- end -}}

{{/* The names in a node's certificate, with commas. */}}
{{- define "posthouse.hosts" -}}
{{- $name := include "posthouse.name" . -}}
{{- $service := printf "%s.%s" $name .Release.Namespace -}}
{{- $own := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) -}}
{{- $pod := list (printf "{node}.%s" (include "posthouse.headless" .)) "localhost" .Values.publicHost -}}
{{- concat $own $pod .Values.certificates.hosts | compact | uniq | join "," -}}
{{- end -}}

{{- define "posthouse.image" -}}
{{- $why := "image.repository is required: build ops/package/Containerfile and push it" -}}
{{ required $why .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{- define "posthouse.selector" -}}
app.kubernetes.io/name: posthouse
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: node
{{- end -}}

{{/* Takes the root and a suffix of the name. It ends with the labels, so that more may follow. */}}
{{- define "posthouse.metadata" -}}
{{- $ := first . -}}
name: {{ include "posthouse.name" $ }}{{ last . }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  app.kubernetes.io/name: posthouse
  app.kubernetes.io/instance: {{ $.Release.Name | quote }}
  app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
{{- end -}}

{{/* The part of a pod's spec that nodes and jobs share. */}}
{{- define "posthouse.pod" -}}
{{- /* The variables of a service named posthouse would read as settings. */ -}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}
