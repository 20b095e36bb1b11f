{{- range $role, $port := dict "broker" 9092 "quorum" 9093 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "skiff.metadata" (list $ $role) | nindent 2 }}
spec:
  clusterIP: None
  # The nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "skiff.labels" (list $ $role) | nindent 4 }}
  ports: [{name: tcp-{{ $role }}, port: {{ $port }}}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "skiff.metadata" (list $ $role) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "skiff.labels" (list $ $role) | nindent 6 }}
{{- end }}
---
# The bootstrap address of clients inside Kubernetes.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "skiff.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "skiff.labels" (list . "bootstrap") | nindent 4 }}
spec:
  selector:
    {{- include "skiff.labels" (list . "broker") | nindent 4 }}
  ports: [{name: tcp-client, port: 9092}]
{{- $external := .Values.external }}
{{- range $id := $external.type | empty | ternary list (untilStep 1 (add1 .Values.broker.replicas | int) 1) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "skiff.name" $ }}-external-{{ $id }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "skiff.labels" (list $ "external") | nindent 4 }}
  {{- with $external.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ $key | quote }}: {{ $value | toString | replace "{id}" (toString $id) | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $external.type }}
  {{- with $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  # A broker can lead some partitions while it catches up with others.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ include "skiff.name" $ }}-broker-{{ $id }}
  ports:
    - name: tcp-external
      port: 9095
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $id -1 }}
      {{- end }}
{{- end }}
