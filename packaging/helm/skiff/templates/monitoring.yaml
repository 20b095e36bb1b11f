{{- define "skiff.monitorMetadata" -}}
{{ include "skiff.metadata" . }}
  {{- range $key, $value := (first .).Values.monitoring.labels }}
  {{ $key | quote }}: {{ $value | quote }}
  {{- end }}
{{- end }}
{{- if .Values.monitoring.enabled }}
{{- $name := include "skiff.name" . }}
{{- range $role := list "quorum" "broker" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "skiff.monitorMetadata" (list $ $role) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "skiff.labels" (list $ $role) | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      # The alerts and the dashboard expect the first two labels. A pod's name, unlike its address, survives a restart.
      relabelings:
        - {action: replace, targetLabel: job, replacement: skiff-{{ $role }}}
        - {action: replace, targetLabel: cluster, replacement: {{ $.Release.Namespace }}/{{ $name }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- if $.Values.security.enabled }}
      scheme: https
      authorization:
        credentials: {name: {{ $name }}-metrics, key: token}
      tlsConfig:
        ca: {secret: {name: {{ $name }}-metrics, key: ca.crt}}
        serverName: {{ include "skiff.host" (list $ $role) }}
      {{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "skiff.monitorMetadata" (list . "alerts") | nindent 2 }}
spec:
  groups:
    {{- (.Files.Get "files/alerts.yml" | fromYaml).groups | toYaml | nindent 4 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "skiff.monitorMetadata" (list . "dashboard") | nindent 2 }}
    grafana_dashboard: "1"
data:
  skiff.json: {{ .Files.Get "files/dashboard.json" | mustFromJson | toJson | quote }}
{{- end }}
