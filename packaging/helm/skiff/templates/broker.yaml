{{- $broker := list . "broker" }}
{{- $secure := .Values.security.enabled }}
{{- $clients := $secure | ternary "SASL_SSL" "PLAINTEXT" }}
{{- $pod := printf "${POD_NAME}.%s" (include "skiff.host" $broker) }}
{{- $listeners := "CLIENT://:9092,INTERNAL://:9094" }}
{{- $advertised := printf "CLIENT://%s:9092,INTERNAL://%s:9094" $pod $pod }}
{{- $protocols := printf "CLIENT:%s,INTERNAL:%s" $clients ($secure | ternary "SSL" "PLAINTEXT") }}
{{- with .Values.external }}
  {{- if .type }}
    {{- /* The shell computes the node port. Kubernetes reads $$ as $. */}}
    {{- $port := eq .type "NodePort" | ternary (printf "$$((%d + NODE_ID))" (sub .firstNodePort 1)) "9095" }}
    {{- $listeners = printf "%s,EXTERNAL://:9095" $listeners }}
    {{- $advertised = printf "%s,EXTERNAL://%s:%s" $advertised (replace "{id}" "${NODE_ID}" .host) $port }}
    {{- $protocols = printf "%s,EXTERNAL:%s" $protocols $clients }}
  {{- end }}
{{- end }}
{{- $own := dict "listeners" $listeners "listener.security.protocol.map" $protocols "inter.broker.listener.name" "INTERNAL" }}
{{- if $secure }}
  {{- $own = set $own "listener.name.internal.ssl.client.auth" "required" }}
{{- end -}}
{{ include "skiff.statefulSet" $broker }}
      {{- with .Values.rack.nodeLabel }}
      serviceAccountName: {{ include "skiff.name" $ }}-broker
      initContainers:
        - name: rack
          {{- include "skiff.container" $ | nindent 10 }}
          command: [skiff, kubernetes, rack, "--node=$(NODE_NAME)", {{ printf "--label=%s" . | quote }}, --file=/tmp/rack.properties]
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          resources: {{ $.Values.broker.resources | default dict | toJson }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      {{- end }}
      containers:
        - name: skiff
          command:
            - sh
            - -c
            - exec skiff brokerd --advertised-listeners="{{ $advertised }}" "$@"
            - sh
          args:
            {{- if .Values.rack.nodeLabel }}
            - --config=/tmp/rack.properties
            {{- end }}
            {{- include "skiff.flags" (append $broker $own) | trim | nindent 12 }}
          ports:
            - {name: client, containerPort: 9092}
            - {name: internal, containerPort: 9094}
            {{- if .Values.external.type }}
            - {name: external, containerPort: 9095}
            {{- end }}
            - {name: admin, containerPort: 9645}
          {{- include "skiff.node" $broker | nindent 10 }}
      volumes:
        {{- include "skiff.nodeVolumes" $broker | nindent 8 }}
        {{- include "skiff.mirrorVolume" . | nindent 8 }}
        {{- if .Values.rack.nodeLabel }}
        # Only the init container mounts this. The broker has no credentials for Kubernetes.
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "skiff.metadata" $broker | nindent 2 }}
{{- $role := printf "%s:%s-rack" .Release.Namespace (include "skiff.name" .) | quote }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ $role }}}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ $role }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "skiff.name" . }}-broker, namespace: {{ .Release.Namespace | quote }}}
        {{- end }}
