{{/* Names and labels. Package cmd/app/image/kubernetes derives the same names. A list argument starts with the root context. */}}

{{- define "skiff.name" -}}
{{ .Release.Name }}{{ if not (contains "skiff" .Release.Name) }}-skiff{{ end }}
{{- end }}

{{- define "skiff.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The DNS name of a component's Service. */}}
{{- define "skiff.host" -}}
{{ include "skiff.name" (first .) }}-{{ last . }}.{{ include "skiff.domain" (first .) }}
{{- end }}

{{/* The addresses of all quorum nodes. */}}
{{- define "skiff.controllers" -}}
{{- range $i := until (int .Values.quorum.replicas) -}}
{{ if $i }},{{ end }}{{ include "skiff.name" $ }}-quorum-{{ add 1001 $i }}.{{ include "skiff.host" (list $ "quorum") }}:9093
{{- end }}
{{- end }}

{{- define "skiff.certificates" -}}
{{ if not .Values.security.enabled }}none{{ else if .Values.security.ownCertificates }}own{{ else }}issued{{ end }}
{{- end }}

{{- define "skiff.releaseLabels" -}}
app.kubernetes.io/name: skiff
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The labels of a component. They have no version, so that a new chart alone restarts no pod. */}}
{{- define "skiff.labels" -}}
{{ include "skiff.releaseLabels" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* A value as text. toJson prints large numbers without an exponent. */}}
{{- define "skiff.text" -}}
{{ kindIs "string" . | ternary . (toJson .) }}
{{- end }}

{{/* The labels of a component's pods. */}}
{{- define "skiff.podLabels" -}}
{{- $values := (first .).Values }}
{{- $own := include "skiff.labels" . }}
{{- $own }}
{{- range $key, $value := mergeOverwrite dict ($values.podLabels | default dict) ((index $values (last .)).podLabels | default dict) }}
  {{- if hasKey (fromYaml $own) $key }}
    {{- fail (printf "the chart selects its pods by the label %s; remove it from podLabels" $key) }}
  {{- end }}
{{ $key | quote }}: {{ include "skiff.text" $value | quote }}
{{- end }}
{{- end }}

{{/* The metadata of the object NAME-COMPONENT. */}}
{{- define "skiff.metadata" -}}
name: {{ include "skiff.name" (first .) }}-{{ last . }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "skiff.labels" . | nindent 2 }}
{{- end }}
