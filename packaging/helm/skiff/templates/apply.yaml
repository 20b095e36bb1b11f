{{- with (.Values.apply).file }}
{{- $apply := $.Values.apply }}
{{- $text := kindIs "string" . | ternary . (toYaml .) }}
{{- $files := dict "metadata.yaml" $text }}
{{- $file := fromYaml $text }}
{{- if $file.Error }}
  {{- fail (printf "apply.file is not valid YAML: %s" $file.Error) }}
{{- else if regexMatch `(?ms)^[^#\s-].*^---` $text }}
  {{- fail "apply.file has several documents, but Helm reads only the first; merge them into one" }}
{{- end }}

{{- $secrets := list }}
{{- range $file.users }}
  {{- $path := .password_file | default "/etc/skiff/secrets/NAME/KEY" }}
  {{- if or (omit . "name" "mechanism" "password_file") (not (regexMatch "^/etc/skiff/secrets/[^/]+/[^/]+$" $path)) }}
    {{- fail (printf "apply.file: the password of user %v must come from a Secret; give it only password_file: /etc/skiff/secrets/SECRET/KEY" .name) }}
  {{- end }}
  {{- with .password_file }}{{ $secrets = dir . | append $secrets | uniq }}{{ end }}
{{- end }}

{{- /* The admin pod gives the console these ACLs. They must be listed, or --prune would remove them. */}}
{{- $scope := $file.scope | default dict }}
{{- if and $apply.prune $.Values.security.enabled (has "acls" $scope.kinds) (not $scope.prefix) }}
  {{- $acls := list }}
  {{- range $type, $name := dict "cluster" "kafka-cluster" "topic" "*" "group" "*" "transactional_id" "*" }}
    {{- $acl := dict "principal" "User:CN=console" $type $name "allow" (list "describe") }}
    {{- if not (has $acl $file.acls) }}{{ $acls = append $acls $acl }}{{ end }}
  {{- end }}
  {{- $files = set $files "console.yaml" (dict "scope" (dict "kinds" (list "acls")) "acls" $acls | toYaml) }}
{{- end }}

{{- /* A confirmation names the file, because --reuse-values would carry "true" over to every later file. */}}
{{- $checksum := list $files $apply.prune | toJson | sha256sum | trunc 8 | print "file-" }}
# The name changes with the content, so the Job never reads an earlier file from the kubelet's cache.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "skiff.metadata" (list $ $checksum) | nindent 2 }}
data:
  {{- toYaml $files | nindent 2 }}
---
# A rollback does not run this Job: an earlier file may have fewer partitions, or a shorter retention.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "skiff.metadata" (list $ "apply") | nindent 2 }}
  annotations:
    # Without quorum.init, the installation waits for a restore, and the file must not create its topics again.
    helm.sh/hook: {{ if $.Values.quorum.init }}post-install,{{ end }}post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
spec:
  backoffLimit: 1
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "skiff.podLabels" (list $ "apply") | nindent 8 }}
    spec:
      {{- include "skiff.pod" $ | nindent 6 }}
      {{- with include "skiff.placement" $.Values.quorum }}{{ trim . | nindent 6 }}{{ end }}
      automountServiceAccountToken: false
      restartPolicy: Never
      containers:
        - name: skiff
          {{- include "skiff.container" $ | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              skiff kubernetes await --brokers={{ $.Values.broker.replicas }}
              skiff apply "$@" || { echo "if the plan needs a confirmation, set apply.confirm={{ $checksum }}"; exit 1; }
            - sh
          args:
            - -f=/etc/skiff/apply
            - --timeout=1m
            {{- if $apply.prune }}
            - --prune
            {{- end }}
            {{- if has $apply.confirm (list true $checksum) }}
            - --yes
            {{- end }}
            {{- if $apply.setPasswords }}
            - --set-passwords
            {{- end }}
          env:
            - {name: SKIFF_CONTROLLERS, value: {{ include "skiff.controllers" $ | quote }}}
            - {name: SKIFF_COMMAND_CONFIG, value: /etc/skiff/tool/client.properties}
          {{- include "skiff.toolResources" $ | nindent 10 }}
          volumeMounts:
            - {name: tool, mountPath: /etc/skiff/tool, readOnly: true}
            - {name: file, mountPath: /etc/skiff/apply, readOnly: true}
            {{- range $i, $path := $secrets }}
            - {name: secret-{{ $i }}, mountPath: {{ $path | quote }}, readOnly: true}
            {{- end }}
      volumes:
        {{- include "skiff.toolVolume" (dict "root" $ "component" "admin" "optional" false) | nindent 8 }}
        - {name: file, configMap: {name: {{ include "skiff.name" $ }}-{{ $checksum }}}}
        {{- /* With optional, a missing Secret is an error in the log, and not a pod that never starts. */}}
        {{- range $i, $path := $secrets }}
        - {name: secret-{{ $i }}, secret: {secretName: {{ base $path | quote }}, defaultMode: 0440, optional: true}}
        {{- end }}
{{- end }}
