# The admin pod adds the key cluster.id. While that key exists, an empty quorum is never initialised.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "skiff.metadata" (list . "cluster") | nindent 2 }}
data:
  controllers: {{ include "skiff.controllers" . }}
  certificates: {{ include "skiff.certificates" . }}
  client.properties: |
    {{- if .Values.security.enabled }}
    security.protocol=SSL
    tls.cert.file=/etc/skiff/tool/tls.crt
    tls.key.file=/etc/skiff/tool/tls.key
    tls.ca.file=/etc/skiff/tool/ca.crt
    {{- else }}
    security.protocol=PLAINTEXT
    {{- end }}
