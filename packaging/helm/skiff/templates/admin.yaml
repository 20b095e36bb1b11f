{{- $admin := list . "admin" }}
{{- $name := printf "%s-admin" (include "skiff.name" .) -}}
# This pod initialises the quorum, adds voters, creates the super user and renews certificates. It is no hook, because
# new quorum pods are ready only after it has added them. The cluster works without it.
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "skiff.metadata" $admin | nindent 2 }}
spec:
  replicas: 1
  # Two pods could apply different lists of voters.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "skiff.labels" $admin | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "skiff.podLabels" $admin | nindent 8 }}
    spec:
      {{- include "skiff.pod" . | nindent 6 }}
      {{- with include "skiff.placement" .Values.quorum }}{{ trim . | nindent 6 }}{{ end }}
      serviceAccountName: {{ $name }}
      containers:
        - {{ include "skiff.step" (list . "maintain") | indent 10 | trim }}
          readinessProbe:
            httpGet: {path: /readyz, port: 9646}
            periodSeconds: 2
            timeoutSeconds: 5
          workingDir: /tmp
          volumeMounts:
            - {name: tool, mountPath: /etc/skiff/tool, readOnly: true}
            - {name: mirrors, mountPath: /etc/skiff/mirrors, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        {{- include "skiff.toolVolume" (dict "root" . "component" "admin" "optional" false) | nindent 8 }}
        {{- include "skiff.mirrorVolume" . | nindent 8 }}
        - {name: tmp, emptyDir: {}}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "skiff.metadata" $admin | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "skiff.metadata" $admin | nindent 2 }}
rules:
  {{- include "skiff.stepRules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "skiff.metadata" $admin | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }}}
