{{- define "skiff.hook" -}}
{{ include "skiff.metadata" (list (first .) "prepare") }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade,pre-rollback
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- $name := printf "%s-prepare" (include "skiff.name" .) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "skiff.hook" (list . 0) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "skiff.hook" (list . 0) | nindent 2 }}
rules:
  {{- include "skiff.stepRules" . | nindent 2 }}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "skiff.hook" (list . 1) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }}}
---
# This Job writes the Secrets, so that no manifest contains a key. Before a StatefulSet shrinks, it removes the nodes of
# the surplus pods from the cluster, and deletes their claims.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "skiff.hook" (list . 2) | nindent 2 }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 1
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "skiff.podLabels" (list . "prepare") | nindent 8 }}
    spec:
      {{- include "skiff.pod" . | nindent 6 }}
      {{- with include "skiff.placement" .Values.quorum }}{{ trim . | nindent 6 }}{{ end }}
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      containers:
        - {{ include "skiff.step" (list . "prepare") | indent 10 | trim }}
          volumeMounts:
            - {name: tool, mountPath: /etc/skiff/tool, readOnly: true}
      volumes:
        # The first installation has neither of these yet, and does not need them.
        {{- include "skiff.toolVolume" (dict "root" . "component" "admin" "optional" true) | nindent 8 }}
