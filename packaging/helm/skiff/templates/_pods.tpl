{{/* The parts that all pods share. They meet the Pod Security Standard "restricted". */}}

{{- define "skiff.pod" -}}
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
securityContext:
  {{- $fixed := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
  {{- mergeOverwrite $fixed (.Values.podSecurityContext | default dict) | toYaml | nindent 2 }}
{{- end }}

{{- define "skiff.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (include "skiff.text" .Values.image.tag) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "skiff.toolResources" -}}
resources:
  requests: {cpu: 10m, memory: 64Mi}
  limits: {memory: 1Gi}
{{- end }}

{{/* The pods without data run wherever quorum nodes may run. */}}
{{- define "skiff.placement" -}}
{{- with .priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- with .nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The client file and the certificate of a component that uses the skiff tool. Both are mounted at /etc/skiff/tool. */}}
{{- define "skiff.toolVolume" -}}
- name: tool
  projected:
    defaultMode: 0440
    sources:
      - configMap:
          name: {{ include "skiff.name" .root }}-cluster
          items: [{key: client.properties, path: client.properties}]
          optional: {{ .optional }}
      {{- if .root.Values.security.enabled }}
      - secret:
          name: {{ include "skiff.name" .root }}-{{ .component }}-tls
          optional: {{ .optional }}
      {{- end }}
{{- end }}

{{/* The files of the mirrors. The Secret is optional, so that a first mirror needs no restart of the brokers. */}}
{{- define "skiff.mirrorVolume" -}}
{{- $secret := (.Values.mirror).secret | default (printf "%s-mirrors" (include "skiff.name" .)) -}}
- {name: mirrors, secret: {secretName: {{ $secret | quote }}, optional: true, defaultMode: 0440}}
{{- end }}

{{/* The container of `skiff kubernetes STEP`, with the rights of a super user. */}}
{{- define "skiff.step" -}}
{{- $ := first . -}}
name: skiff
{{ include "skiff.container" $ }}
command: [skiff, kubernetes, {{ last . }}]
args:
  - --name={{ include "skiff.name" $ }}
  - --domain={{ include "skiff.domain" $ }}
  - --brokers={{ $.Values.broker.replicas }}
  - --voters={{ $.Values.quorum.replicas }}
  - --certificates={{ include "skiff.certificates" $ }}
  {{- if $.Values.external.type }}
  - --external-host={{ $.Values.external.host }}
  {{- end }}
  {{- range $.Values.console.allowedHosts }}
  - --console-host={{ . }}
  {{- end }}
  {{- if not $.Values.quorum.init }}
  - --no-init
  {{- end }}
  {{- range $role := eq (last .) "prepare" | ternary (list "broker" "quorum") list }}
  {{- range $key, $value := mergeOverwrite (deepCopy $.Values.config) (index $.Values $role "config" | default dict) }}
  {{- if not (kindIs "invalid" $value) }}
  - {{ printf "--%s-config=%s=%s" $role $key (include "skiff.text" $value | replace "$" "$$") | quote }}
  {{- end }}
  {{- end }}
  {{- end }}
env:
  - {name: SKIFF_CONTROLLERS, value: {{ include "skiff.controllers" $ | quote }}}
  - {name: SKIFF_COMMAND_CONFIG, value: /etc/skiff/tool/client.properties}
{{ include "skiff.toolResources" $ }}
{{- end }}

{{/* The rules with which a step renews certificates and reads the cluster id. */}}
{{- define "skiff.stepRules" -}}
{{- $name := include "skiff.name" . -}}
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, patch]
  resourceNames:
    {{- range list "ca" "quorum-tls" "broker-tls" "admin-tls" "console-tls" "superuser" "metrics" }}
    - {{ $name }}-{{ . }}
    {{- end }}
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get, patch]
  resourceNames: [{{ $name }}-cluster]
{{- end }}
