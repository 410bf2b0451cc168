{{/*
Every template begins with this. `helm upgrade --reuse-values` brings the defaults of the installed chart, not of this one,
so the values that were added since are filled in. Free-form values are left alone: a null may have removed a key there.
*/}}
{{- define "posthouse.defaults" -}}
{{- $defaults := .Files.Get "files/defaults.yaml" | fromYaml -}}
{{- range $section := list "commonLabels" "serviceAccount" "loadBalancer" "ingress" "podServices" "networkPolicy" "region" "backup" -}}
{{- $_ := set $.Values $section (mergeOverwrite (get $defaults $section) (get $.Values $section | default dict)) -}}
{{- end -}}
{{- end -}}

{{/* Empty under `helm template`, where `lookup` finds nothing. Every namespace has this ConfigMap. */}}
{{- define "posthouse.seesCluster" -}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt" }}true{{ end -}}
{{- end -}}

{{/*
Refuses two aliases of this chart whose objects would have one name, or whose Services would select each other's pods.
Each notes its names in .Release, which all subcharts share. A pair that is installed stays, as selectors are immutable.
*/}}
{{- define "posthouse.checkAliases" -}}
{{- $name := include "posthouse.name" . -}}
{{- $own := dict "alias" .Chart.Name "name" $name "application" (include "posthouse.application" .)
  "installed" (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- $others := .Release.posthouseAliases | default list -}}
{{- range $others -}}
{{- if and (eq .application $own.application) (not (and .installed $own.installed)) -}}
{{- fail (printf "the subcharts %s and %s would select each other's pods: give the new one a nameOverride of its own" $own.alias .alias) -}}
{{- else if eq .name $name -}}
{{- fail (printf "the subcharts %s and %s are both named %s: give the new one a nameOverride and a fullnameOverride of its own" $own.alias .alias $name) -}}
{{- end -}}
{{- end -}}
{{- $_ := set .Release "posthouseAliases" (append $others $own) -}}
{{- end -}}

{{- define "posthouse.checkLabels" -}}
{{- range list "name" "instance" "component" "version" "managed-by" -}}
{{- if hasKey $.Values.commonLabels (print "app.kubernetes.io/" .) -}}
{{- fail (printf "commonLabels: the chart sets app.kubernetes.io/%s" .) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Refuses the values with which regions would not form one cluster. */}}
{{- define "posthouse.checkRegion" -}}
{{- $region := .Values.region -}}
{{- $certificates := .Values.certificates -}}
{{- $name := include "posthouse.name" . -}}
{{- if or $region.name $region.first $region.seeds $region.edges $region.host (not $region.bootstrap) -}}
{{- if not $region.seeds }}{{ fail "region.seeds is required: the addresses of each region's nodes" }}{{ end -}}
{{- range $key := list "name" "first" -}}
{{- if not (hasKey $region.seeds (get $region $key)) -}}
{{- fail (printf "region.%s must be one of the regions in region.seeds: %s" $key (keys $region.seeds | sortAlpha | join ", ")) -}}
{{- end -}}
{{- end -}}
{{- /* The longest match counts, as both west and us-west may be regions. */ -}}
{{- $named := "" -}}
{{- range keys $region.seeds -}}
{{- if and (hasSuffix (print "-" .) $name) (gt (len .) (len $named)) }}{{ $named = . }}{{ end -}}
{{- end -}}
{{- if ne ($named | default $region.first) $region.name -}}
{{- fail (printf "nodes need different names in each region: name the release posthouse-%s, or end fullnameOverride with -%s" $region.name $region.name) -}}
{{- end -}}
{{- if and (not $region.host) (ne .Values.advertise "ip") -}}
{{- fail "other regions must reach each pod: set region.host, or advertise=ip if pods' addresses are routed between the regions" -}}
{{- end -}}
{{- if and $region.host (eq .Values.advertise "ip") }}{{ fail "set region.host or advertise=ip, not both" }}{{ end -}}
{{- if and $region.host (not (contains "{node}" $region.host)) -}}
{{- fail "region.host must contain {node}: each pod needs an address of its own" -}}
{{- end -}}
{{- if and (ne $certificates.source "secret") (not $certificates.clusterName) -}}
{{- fail "certificates.clusterName is required, and must be the same in all regions" -}}
{{- end -}}
{{- if and (eq $certificates.source "cert-manager") (not $certificates.certManager.issuerRef) -}}
{{- fail "regions must share one CA: set certificates.certManager.issuerRef" -}}
{{- end -}}
{{- /* If the chart is only being rendered, the job checks. */ -}}
{{- if and (eq $certificates.source "job") (include "posthouse.seesCluster" .) -}}
{{- if not (lookup "v1" "Secret" .Release.Namespace (print $name "-ca")) -}}
{{- fail (printf "regions must share one CA: kubectl -n %s create secret generic %s-ca --from-file=CA_DIRECTORY" .Release.Namespace $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Not empty if each pod has a claim of its own for backups. */}}
{{- define "posthouse.claimsBackups" -}}
{{- if and .Values.backup.enabled (not .Values.backup.existingClaim) }}true{{ end -}}
{{- end -}}

{{/* The claims of each pod, by their names. */}}
{{- define "posthouse.claims" -}}
data: {{ pick .Values.persistence "size" "storageClass" | toJson }}
{{- if include "posthouse.claimsBackups" . }}
node-backups: {{ pick .Values.backup "size" "storageClass" | toJson }}
{{- end }}
{{- end -}}

{{/* The bytes of a quantity. The API server stores 1.5Gi as 1536Mi. */}}
{{- define "posthouse.bytes" -}}
{{- $units := dict "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18
  "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 "Ei" 0x1p60 -}}
{{- $number := regexFind "^[0-9.]+" (toString .) -}}
{{- printf "%.0f" (mulf $number (get $units (trimPrefix $number (toString .)))) -}}
{{- end -}}

{{/* The API server would refuse these changes too, but only after a hook has drained nodes and Helm has changed other objects. */}}
{{- define "posthouse.checkImmutable" -}}
{{- $name := include "posthouse.name" . -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $application := get .spec.selector.matchLabels "app.kubernetes.io/name" -}}
{{- if ne $application (include "posthouse.application" $) -}}
{{- fail (printf "nameOverride: a StatefulSet cannot change its selector, which has the name %s" $application) -}}
{{- end -}}
{{- $wanted := include "posthouse.claims" $ | fromYaml -}}
{{- $has := dict -}}
{{- range .spec.volumeClaimTemplates }}{{ $_ := set $has .metadata.name .spec }}{{ end -}}
{{- if ne (hasKey $has "node-backups") (hasKey $wanted "node-backups") -}}
{{- fail (printf "backup: a StatefulSet cannot gain or lose a volume claim. Run `kubectl -n %s delete statefulset %s --cascade=orphan`, which keeps the pods, and follow \"Turn backups on later\" in the chart's values.yaml" $.Release.Namespace $name) -}}
{{- end -}}
{{- range $claim, $volume := $wanted -}}
{{- $section := ternary "persistence" "backup" (eq $claim "data") -}}
{{- $size := (get $has $claim).resources.requests.storage -}}
{{- $class := get (get $has $claim) "storageClassName" -}}
{{- if and $volume.size (ne (include "posthouse.bytes" $size) (include "posthouse.bytes" $volume.size)) -}}
{{- fail (printf "%s.size: a StatefulSet cannot change its volume claims. Keep %s, or expand each claim and run `kubectl -n %s delete statefulset %s --cascade=orphan`, which keeps the pods" $section $size $.Release.Namespace $name) -}}
{{- else if ne $class ($volume.storageClass | default "") -}}
{{- fail (printf "%s.storageClass: a StatefulSet cannot change its volume claims. Keep %q" $section $class) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
