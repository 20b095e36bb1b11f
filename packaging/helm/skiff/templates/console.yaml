{{- if .Values.console.enabled }}
{{- $console := list . "console" }}
{{- $name := include "skiff.name" . -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "skiff.metadata" $console | nindent 2 }}
spec:
  # Sessions are in the memory of one process.
  replicas: 1
  selector:
    matchLabels:
      {{- include "skiff.labels" $console | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "skiff.podLabels" $console | nindent 8 }}
    spec:
      {{- include "skiff.pod" . | nindent 6 }}
      {{- with include "skiff.placement" .Values.quorum }}{{ trim . | nindent 6 }}{{ end }}
      automountServiceAccountToken: false
      containers:
        - name: skiff
          {{- include "skiff.container" . | nindent 10 }}
          command: [skiff, console]
          args:
            - --listen=:9600
            - --allowed-host={{ prepend (.Values.console.allowedHosts | default list) (include "skiff.host" $console) | join "," }}
            {{- if .Values.security.enabled }}
            - --auth-sasl=SCRAM-SHA-512
            - --tls-cert=/etc/skiff/tool/tls.crt
            - --tls-key=/etc/skiff/tool/tls.key
            {{- end }}
          env:
            - name: SKIFF_CONTROLLERS
              valueFrom: {configMapKeyRef: {name: {{ $name }}-cluster, key: controllers}}
            - {name: SKIFF_COMMAND_CONFIG, value: /etc/skiff/tool/client.properties}
            {{- if not .Values.security.enabled }}
            - name: SKIFF_CONSOLE_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ $name }}-superuser, key: password}}
            {{- end }}
          ports: [{name: console, containerPort: 9600}]
          {{- include "skiff.toolResources" . | nindent 10 }}
          readinessProbe:
            httpGet: {path: /healthz, port: console, scheme: {{ .Values.security.enabled | ternary "HTTPS" "HTTP" }}}
            periodSeconds: 5
            timeoutSeconds: 5
          volumeMounts:
            - {name: tool, mountPath: /etc/skiff/tool, readOnly: true}
      volumes:
        {{- include "skiff.toolVolume" (dict "root" . "component" "console" "optional" false) | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "skiff.metadata" $console | nindent 2 }}
spec:
  selector:
    {{- include "skiff.labels" $console | nindent 4 }}
  ports: [{name: {{ .Values.security.enabled | ternary "https" "http" }}, port: 9600}]
{{- end }}
