{{- /* The rules that values.schema.json cannot express, or not with a useful message. This file renders nothing. */}}
{{- $name := include "skiff.name" . }}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,38}[a-z0-9])?$" $name) }}
  {{- fail (printf "the release name gives the prefix %q; want at most 40 lower-case letters, digits and hyphens, starting with a letter" $name) }}
{{- end }}

{{- range $role := list "broker" "quorum" }}
  {{- $config := mergeOverwrite (deepCopy $.Values.config) (index $.Values $role "config" | default dict) }}
  {{- range $key := list "default.replication.factor" "offsets.topic.replication.factor" "transaction.state.log.replication.factor" }}
    {{- if gt (get $config $key | int) (int $.Values.broker.replicas) }}
      {{- fail (printf "%s is %v, but broker.replicas is only %v; run more brokers, or lower that key in config" $key (get $config $key) $.Values.broker.replicas) }}
    {{- end }}
  {{- end }}
  {{- $factor := get $config "default.replication.factor" | default 1 }}
  {{- if gt (get $config "min.insync.replicas" | int) (int $factor) }}
    {{- fail (printf "min.insync.replicas is %v, but default.replication.factor is only %v; lower min.insync.replicas in config" (get $config "min.insync.replicas") $factor) }}
  {{- end }}
{{- end }}

{{- if and .Values.security.ownCertificates (not .Values.security.enabled) }}
  {{- fail "security.ownCertificates needs security.enabled=true" }}
{{- end }}

{{- with .Values.external }}
  {{- if and .host (not .type) }}
    {{- fail "external.host has no effect without external.type; set that to NodePort or LoadBalancer" }}
  {{- else if and .loadBalancerSourceRanges (ne .type "LoadBalancer") }}
    {{- fail "external.loadBalancerSourceRanges has no effect without external.type=LoadBalancer" }}
  {{- else if and .type (not (regexMatch "^[A-Za-z0-9-]+(\\.[A-Za-z0-9-]+)*$" (replace "{id}" "1" .host))) }}
    {{- fail (printf "external.host is %q; want the DNS name or IPv4 address that clients connect to, such as broker-{id}.example.com" .host) }}
  {{- else if and (eq .type "LoadBalancer") (not (contains "{id}" .host)) }}
    {{- fail (printf "external.host is %q, but each load balancer has its own address; put {id} into it, as in broker-{id}.example.com" .host) }}
  {{- end }}
{{- end }}

{{- with .Values.quorum.snapshots }}
  {{- if and .size .existingClaim }}
    {{- fail "quorum.snapshots has both size and existingClaim; set only one of them" }}
  {{- else if and .className (not .size) }}
    {{- fail "quorum.snapshots.className has no effect without quorum.snapshots.size" }}
  {{- end }}
{{- end }}

{{- /* A size in MiB. Kubernetes stores 1024Gi as 1Ti, and 0.1Gi as 107374182400m. */}}
{{- define "skiff.mebibytes" }}
  {{- $units := dict "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 }}
  {{- divf (mulf (regexFind "^[0-9.]+" .) (get $units (regexFind "[A-Za-z]*$" .))) 0x1p20 | int64 }}
{{- end }}

{{- /* Kubernetes would refuse other volumes only after Helm has changed the other objects, and without the next step. */}}
{{- range $role := list "broker" "quorum" }}
  {{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace (printf "%s-%s" $name $role) }}
    {{- $has := list }}
    {{- range .spec.volumeClaimTemplates }}
      {{- $has = printf "%s %sMi %s" .metadata.name (include "skiff.mebibytes" .spec.resources.requests.storage) (.spec.storageClassName | default "") | trim | append $has }}
    {{- end }}
    {{- $wants := list }}
    {{- range $claim, $storage := include "skiff.claims" (list $ $role) | fromJson }}
      {{- $wants = printf "%s %sMi %s" $claim (include "skiff.mebibytes" $storage.size) ($storage.className | default "") | trim | append $wants }}
    {{- end }}
    {{- if not (deepEqual $has $wants) }}
      {{- fail (printf "the StatefulSet %s has the volumes %q, and Kubernetes cannot change them to %q; follow \"Enlarge the volumes\" or \"Snapshots\" in docs/operate/kubernetes.md, or keep the old values" .metadata.name $has $wants) }}
    {{- end }}
  {{- end }}
{{- end }}
