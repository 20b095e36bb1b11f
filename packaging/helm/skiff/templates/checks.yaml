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
  {{- else if and .type (not (regexMatch "^[A-Za-z0-9-]+(\\.[A-Za-z0-9-]+)*$" (replace "{id}" "1" .host))) }}
    {{- fail (printf "external.host is %q; want the DNS name or IPv4 address that clients connect to, such as broker-{id}.example.com" .host) }}
  {{- else if and (eq .type "LoadBalancer") (not (contains "{id}" .host)) }}
    {{- fail (printf "external.host is %q, but each load balancer has its own address; put {id} into it, as in broker-{id}.example.com" .host) }}
  {{- end }}
{{- end }}
