{{- $quorum := list . "quorum" -}}
{{ include "skiff.statefulSet" $quorum }}
      containers:
        - name: skiff
          command: [skiff, quorumd]
          args:
            - --advertised-listeners=CONTROLLER://$(POD_NAME).{{ include "skiff.host" $quorum }}:9093
            {{- $own := dict "listeners" "CONTROLLER://:9093" "controller.quorum.auto.join.enable" "true" }}
            {{- include "skiff.flags" (append $quorum $own) | trim | nindent 12 }}
          ports:
            - {name: quorum, containerPort: 9093}
            - {name: admin, containerPort: 9644}
          {{- include "skiff.node" $quorum | nindent 10 }}
      volumes:
        {{- include "skiff.nodeVolumes" $quorum | nindent 8 }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "skiff.metadata" $quorum | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "skiff.labels" $quorum | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 9093}]
      from:
        - podSelector:
            matchLabels:
              {{- include "skiff.releaseLabels" . | nindent 14 }}
    - ports: [{port: 9644}]
{{- end }}
