{{/*
The parts that brokers and quorum nodes share. Each takes the root context and the role, "broker" or "quorum".
Nothing in a pod's template may depend on a number of replicas, or scaling would restart all pods.
*/}}

{{- define "skiff.adminPort" -}}
{{ eq (last .) "broker" | ternary 9645 9644 }}
{{- end }}

{{/* Not empty if the role has a volume for snapshots. */}}
{{- define "skiff.snapshots" -}}
{{ with index (first .).Values (last .) "snapshots" }}{{ or .size .existingClaim "" }}{{ end }}
{{- end }}

{{/* The volumes of each pod, as a JSON object from the name to the size and the className. */}}
{{- define "skiff.claims" -}}
{{- $values := index (first .).Values (last .) }}
{{- $claims := dict "data" $values.storage }}
{{- if ($values.snapshots).size }}{{ $claims = set $claims "snapshots" $values.snapshots }}{{ end }}
{{- toJson $claims }}
{{- end }}

{{/*
The keys of a node, as flags. The third argument has the role's own keys. Flags belong to the pod's revision, unlike a
file in a ConfigMap. So if an update stops at a bad value, the other pods can still restart.
*/}}
{{- define "skiff.flags" -}}
{{- $ := first . }}
{{- $role := index . 1 }}
{{- $fixed := merge (last .) (dict
  "node.id" "$(NODE_ID)"
  "log.dirs" (printf "/var/lib/skiff/%s" $role)
  "admin.listeners" (printf ":%s" (include "skiff.adminPort" (list $ $role)))
  "refusal.stay" "true"
  "controller.tls" ($.Values.security.enabled | ternary "required" "off")) }}
{{- $given := mergeOverwrite (deepCopy $.Values.config) (index $.Values $role "config" | default dict) }}
{{- if include "skiff.snapshots" (list $ $role) }}
  {{- $fixed = set $fixed "snapshot.archive.dir" "/snapshots/archive" }}
{{- end }}
{{- $defaults := dict }}
{{- if eq $role "broker" }}
  {{- /* The internal topics grow to three replicas by themselves. They must not be weaker than the other topics. */}}
  {{- $factor := get $given "default.replication.factor" | default 1 }}
  {{- if gt (int $factor) 3 }}
    {{- $defaults = dict "offsets.topic.replication.factor" $factor "transaction.state.log.replication.factor" $factor }}
  {{- end }}
  {{- $defaults = set $defaults "mirror.config.dir" "/etc/skiff/mirrors" }}
  {{- if $.Values.security.enabled }}
    {{- $defaults = set $defaults "sasl.enabled.mechanisms" "SCRAM-SHA-512" }}
  {{- end }}
{{- end }}
{{- if $.Values.security.enabled }}
  {{- $own := $.Values.security.ownCertificates }}
  {{- $file := $own | ternary "tls" "$(NODE_ID)" }}
  {{- $superUsers := concat (list "User:admin" "User:CN=admin") ($own | ternary (list "User:CN=broker" "User:CN=quorum") list) }}
  {{- $fixed = merge $fixed (dict
    "tls.cert.file" (printf "/etc/skiff/tls/%s.crt" $file)
    "tls.key.file" (printf "/etc/skiff/tls/%s.key" $file)
    "tls.ca.file" "/etc/skiff/tls/ca.crt"
    "node.identity" ($own | ternary "principal" "certificate")
    "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    "admin.tls" "true"
    "admin.token.file" "/etc/skiff/tls/token") }}
  {{- $given = set $given "super.users" (append $superUsers (get $given "super.users") | compact | join ";") }}
{{- end }}
{{- range $key, $value := $fixed }}
- {{ printf "--set=%s=%s" $key $value | quote }}
{{- end }}
{{- range $key, $value := mergeOverwrite $defaults $given }}
  {{- if or (hasKey $fixed $key) (has $key (list "broker.id" "log.dir" "metadata.log.dir" "advertised.listeners" "controller.quorum.bootstrap.servers" "controller.quorum.voters")) }}
    {{- fail (printf "the chart sets the config key %s itself; remove it from config and %s.config" $key $role) }}
  {{- else if or (kindIs "map" $value) (kindIs "slice" $value) }}
    {{- fail (printf "the config key %s has no single value; with --set, escape each dot of the key, as in --set 'config.log\\.level=debug'" $key) }}
  {{- else if not (kindIs "invalid" $value) }}
    {{- /* Kubernetes reads $$ as $. */}}
- {{ printf "--set=%s=%s" $key (include "skiff.text" $value | replace "$" "$$") | quote }}
  {{- end }}
{{- end }}
{{- end }}

{{/* A StatefulSet up to the end of what the pods of both roles have in common. */}}
{{- define "skiff.statefulSet" -}}
{{- $ := first . }}
{{- $role := last . }}
{{- $values := index $.Values $role -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "skiff.metadata" . | nindent 2 }}
spec:
  serviceName: {{ include "skiff.name" $ }}-{{ $role }}
  replicas: {{ $values.replicas }}
  ordinals: {start: {{ eq $role "broker" | ternary 1 1001 }}}
  # After all pods were deleted, the first one alone would never become ready. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "skiff.labels" . | nindent 6 }}
  volumeClaimTemplates:
    {{- range $name, $storage := include "skiff.claims" . | fromJson }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: {{ $name }}}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $storage.size }}}}
        {{- with $storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
    {{- end }}
  template:
    metadata:
      labels:
        {{- include "skiff.podLabels" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: skiff
        {{- range $key, $value := $values.podAnnotations }}
        {{ $key | quote }}: {{ include "skiff.text" $value | quote }}
        {{- end }}
    spec:
      {{- include "skiff.pod" $ | nindent 6 }}
      automountServiceAccountToken: false
      # SIGTERM hands over leadership and flushes the logs.
      terminationGracePeriodSeconds: 120
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "skiff.labels" (list $ $role) | nindent 14 }}
        {{- end }}
      {{- with include "skiff.placement" $values }}{{ trim . | nindent 6 }}{{ end }}
      {{- with $values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
{{- end }}

{{/* The container of a node. */}}
{{- define "skiff.node" -}}
{{- $ := first . }}
{{- $values := index $.Values (last .) }}
{{- $scheme := $.Values.security.enabled | ternary "HTTPS" "HTTP" -}}
{{ include "skiff.container" $ }}
env:
  - name: POD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  - name: NODE_ID
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
  # A running node finds new voters by itself, so a change of this list needs no restart.
  - name: SKIFF_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
    valueFrom: {configMapKeyRef: {name: {{ include "skiff.name" $ }}-cluster, key: controllers}}
  {{- range $values.extraEnv }}
  - {{ toJson . }}
  {{- end }}
resources: {{ $values.resources | default dict | toJson }}
# A broker is ready when it is back in its ISRs, and a quorum node when it votes. An update waits for that.
readinessProbe:
  httpGet: {path: /readyz/in-sync, port: admin, scheme: {{ $scheme }}}
  {{- if eq (last .) "broker" }}
  # CoreDNS serves the old pod's address for up to 30 s. Until then, the next broker must not hand over leadership to this one.
  initialDelaySeconds: 30
  {{- end }}
  periodSeconds: 2
  timeoutSeconds: 5
# A start may take up to a day, because a restart would not shorten the recovery of a log.
startupProbe:
  httpGet: {path: /livez, port: admin, scheme: {{ $scheme }}}
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 43200
livenessProbe:
  httpGet: {path: /livez, port: admin, scheme: {{ $scheme }}}
  timeoutSeconds: 10
  failureThreshold: 12
volumeMounts:
  - {name: data, mountPath: /var/lib/skiff}
  {{- if $.Values.security.enabled }}
  - {name: tls, mountPath: /etc/skiff/tls, readOnly: true}
  {{- end }}
  {{- range $i, $secret := $values.secrets }}
  - {name: secret-{{ $i }}, mountPath: /etc/skiff/secrets/{{ $secret }}, readOnly: true}
  {{- end }}
  {{- if eq (last .) "broker" }}
  - {name: mirrors, mountPath: /etc/skiff/mirrors, readOnly: true}
  {{- end }}
  - {name: tmp, mountPath: /tmp}
  {{- if include "skiff.snapshots" . }}
  - {name: snapshots, mountPath: /snapshots}
  {{- end }}
  {{- range $values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- define "skiff.nodeVolumes" -}}
{{- $ := first . -}}
- {name: tmp, emptyDir: {}}
{{- if $.Values.security.enabled }}
- name: tls
  projected:
    defaultMode: 0440
    sources:
      - secret: {name: {{ include "skiff.name" $ }}-{{ last . }}-tls}
      - secret: {name: {{ include "skiff.name" $ }}-metrics, items: [{key: token, path: token}]}
{{- end }}
{{- range $i, $secret := index $.Values (last .) "secrets" }}
- {name: secret-{{ $i }}, secret: {secretName: {{ $secret | quote }}, defaultMode: 0440}}
{{- end }}
{{- with (index $.Values (last .) "snapshots").existingClaim }}
- {name: snapshots, persistentVolumeClaim: {claimName: {{ . | quote }}}}
{{- end }}
{{- range index $.Values (last .) "extraVolumes" }}
- {{ toJson . }}
{{- end }}
{{- end }}
