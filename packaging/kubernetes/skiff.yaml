# `make generate` renders this file from packaging/helm/skiff. See docs/operate/kubernetes.md.
---
# Source: skiff/templates/quorum.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: skiff-quorum
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: quorum
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: skiff
      app.kubernetes.io/instance: "skiff"
      app.kubernetes.io/component: quorum
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 9093}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: skiff
              app.kubernetes.io/instance: "skiff"
    - ports: [{port: 9644}]

---
# Source: skiff/templates/services.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: skiff-broker
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: broker
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: skiff
      app.kubernetes.io/instance: "skiff"
      app.kubernetes.io/component: broker
---
# Source: skiff/templates/services.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: skiff-quorum
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: quorum
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: skiff
      app.kubernetes.io/instance: "skiff"
      app.kubernetes.io/component: quorum
---
# Source: skiff/templates/admin.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: skiff-admin
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: admin
---
# Source: skiff/templates/broker.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: skiff-broker
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: broker
---
# Source: skiff/templates/cluster.yaml
# The admin pod adds the key cluster.id. While that key exists, an empty quorum is never initialised.
apiVersion: v1
kind: ConfigMap
metadata:
  name: skiff-cluster
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: cluster
data:
  controllers: skiff-quorum-1001.skiff-quorum.skiff.svc.cluster.local:9093,skiff-quorum-1002.skiff-quorum.skiff.svc.cluster.local:9093,skiff-quorum-1003.skiff-quorum.skiff.svc.cluster.local:9093
  certificates: issued
  client.properties: |
    security.protocol=SSL
    tls.cert.file=/etc/skiff/tool/tls.crt
    tls.key.file=/etc/skiff/tool/tls.key
    tls.ca.file=/etc/skiff/tool/ca.crt

---
# Source: skiff/templates/broker.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "skiff:skiff-rack"}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
# Source: skiff/templates/broker.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "skiff:skiff-rack"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "skiff:skiff-rack"}
subjects:
  - {kind: ServiceAccount, name: skiff-broker, namespace: "skiff"}

---
# Source: skiff/templates/admin.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: skiff-admin
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: admin
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, patch]
    resourceNames:
      - skiff-ca
      - skiff-quorum-tls
      - skiff-broker-tls
      - skiff-admin-tls
      - skiff-console-tls
      - skiff-superuser
      - skiff-metrics
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, patch]
    resourceNames: [skiff-cluster]
---
# Source: skiff/templates/admin.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: skiff-admin
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: admin
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: skiff-admin}
subjects:
  - {kind: ServiceAccount, name: skiff-admin, namespace: "skiff"}

---
# Source: skiff/templates/console.yaml
apiVersion: v1
kind: Service
metadata:
  name: skiff-console
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: console
spec:
  selector:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: console
  ports: [{name: https, port: 9600}]

---
# Source: skiff/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: skiff-broker
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: broker
spec:
  clusterIP: None
  # The nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: broker
  ports: [{name: tcp-broker, port: 9092}]
---
# Source: skiff/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: skiff-quorum
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: quorum
spec:
  clusterIP: None
  # The nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: quorum
  ports: [{name: tcp-quorum, port: 9093}]
---
# Source: skiff/templates/services.yaml
# The bootstrap address of clients inside Kubernetes.
apiVersion: v1
kind: Service
metadata:
  name: skiff
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: bootstrap
spec:
  selector:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: broker
  ports: [{name: tcp-client, port: 9092}]

---
# Source: skiff/templates/admin.yaml
# This pod initialises the quorum, adds voters, creates the super user and renews certificates. It is no hook, because
# new quorum pods are ready only after it has added them. The cluster works without it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: skiff-admin
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: admin
spec:
  replicas: 1
  # Two pods could apply different lists of voters.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      app.kubernetes.io/name: skiff
      app.kubernetes.io/instance: "skiff"
      app.kubernetes.io/component: admin
  template:
    metadata:
      labels:
        app.kubernetes.io/name: skiff
        app.kubernetes.io/instance: "skiff"
        app.kubernetes.io/component: admin
    spec:
      enableServiceLinks: false
      securityContext:
        fsGroup: 1001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1001
        runAsNonRoot: true
        runAsUser: 1001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: skiff-admin
      containers:
        - name: skiff
          image: "localhost/skiff:latest"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          command: [skiff, kubernetes, maintain]
          args:
            - --name=skiff
            - --domain=skiff.svc.cluster.local
            - --brokers=3
            - --voters=3
            - --certificates=issued
          env:
            - {name: SKIFF_CONTROLLERS, value: "skiff-quorum-1001.skiff-quorum.skiff.svc.cluster.local:9093,skiff-quorum-1002.skiff-quorum.skiff.svc.cluster.local:9093,skiff-quorum-1003.skiff-quorum.skiff.svc.cluster.local:9093"}
            - {name: SKIFF_COMMAND_CONFIG, value: /etc/skiff/tool/client.properties}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 1Gi}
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
        - name: tool
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: skiff-cluster
                  items: [{key: client.properties, path: client.properties}]
                  optional: false
              - secret:
                  name: skiff-admin-tls
                  optional: false
        - {name: mirrors, secret: {secretName: "skiff-mirrors", optional: true, defaultMode: 0440}}
        - {name: tmp, emptyDir: {}}
---
# Source: skiff/templates/console.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: skiff-console
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: console
spec:
  # Sessions are in the memory of one process.
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: skiff
      app.kubernetes.io/instance: "skiff"
      app.kubernetes.io/component: console
  template:
    metadata:
      labels:
        app.kubernetes.io/name: skiff
        app.kubernetes.io/instance: "skiff"
        app.kubernetes.io/component: console
    spec:
      enableServiceLinks: false
      securityContext:
        fsGroup: 1001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1001
        runAsNonRoot: true
        runAsUser: 1001
        seccompProfile:
          type: RuntimeDefault
      automountServiceAccountToken: false
      containers:
        - name: skiff
          image: "localhost/skiff:latest"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          command: [skiff, console]
          args:
            - --listen=:9600
            - --allowed-host=skiff-console.skiff.svc.cluster.local
            - --auth-sasl=SCRAM-SHA-512
            - --tls-cert=/etc/skiff/tool/tls.crt
            - --tls-key=/etc/skiff/tool/tls.key
          env:
            - name: SKIFF_CONTROLLERS
              valueFrom: {configMapKeyRef: {name: skiff-cluster, key: controllers}}
            - {name: SKIFF_COMMAND_CONFIG, value: /etc/skiff/tool/client.properties}
          ports: [{name: console, containerPort: 9600}]
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 1Gi}
          readinessProbe:
            httpGet: {path: /healthz, port: console, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          volumeMounts:
            - {name: tool, mountPath: /etc/skiff/tool, readOnly: true}
      volumes:
        - name: tool
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: skiff-cluster
                  items: [{key: client.properties, path: client.properties}]
                  optional: false
              - secret:
                  name: skiff-console-tls
                  optional: false
---
# Source: skiff/templates/broker.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: skiff-broker
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: broker
spec:
  serviceName: skiff-broker
  replicas: 3
  ordinals: {start: 1}
  # After all pods were deleted, the first one alone would never become ready. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: skiff
      app.kubernetes.io/instance: "skiff"
      app.kubernetes.io/component: broker
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Gi}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: skiff
        app.kubernetes.io/instance: "skiff"
        app.kubernetes.io/component: broker
      annotations:
        kubectl.kubernetes.io/default-container: skiff
    spec:
      enableServiceLinks: false
      securityContext:
        fsGroup: 1001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1001
        runAsNonRoot: true
        runAsUser: 1001
        seccompProfile:
          type: RuntimeDefault
      automountServiceAccountToken: false
      # SIGTERM hands over leadership and flushes the logs.
      terminationGracePeriodSeconds: 120
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: skiff
              app.kubernetes.io/instance: "skiff"
              app.kubernetes.io/component: broker
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: skiff
              app.kubernetes.io/instance: "skiff"
              app.kubernetes.io/component: broker
      serviceAccountName: skiff-broker
      initContainers:
        - name: rack
          image: "localhost/skiff:latest"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          command: [skiff, kubernetes, rack, "--node=$(NODE_NAME)", "--label=topology.kubernetes.io/zone", --file=/tmp/rack.properties]
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          resources: {"limits":{"memory":"2Gi"},"requests":{"cpu":"500m","memory":"2Gi"}}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      containers:
        - name: skiff
          command:
            - sh
            - -c
            - exec skiff brokerd --advertised-listeners="CLIENT://${POD_NAME}.skiff-broker.skiff.svc.cluster.local:9092,INTERNAL://${POD_NAME}.skiff-broker.skiff.svc.cluster.local:9094" "$@"
            - sh
          args:
            - --config=/tmp/rack.properties
            - "--set=admin.listeners=:9645"
            - "--set=admin.tls=true"
            - "--set=admin.token.file=/etc/skiff/tls/token"
            - "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
            - "--set=controller.tls=required"
            - "--set=inter.broker.listener.name=INTERNAL"
            - "--set=listener.name.internal.ssl.client.auth=required"
            - "--set=listener.security.protocol.map=CLIENT:SASL_SSL,INTERNAL:SSL"
            - "--set=listeners=CLIENT://:9092,INTERNAL://:9094"
            - "--set=log.dirs=/var/lib/skiff/broker"
            - "--set=node.id=$(NODE_ID)"
            - "--set=node.identity=certificate"
            - "--set=refusal.stay=true"
            - "--set=tls.ca.file=/etc/skiff/tls/ca.crt"
            - "--set=tls.cert.file=/etc/skiff/tls/$(NODE_ID).crt"
            - "--set=tls.key.file=/etc/skiff/tls/$(NODE_ID).key"
            - "--set=auto.create.topics.enable=false"
            - "--set=default.replication.factor=3"
            - "--set=min.insync.replicas=2"
            - "--set=mirror.config.dir=/etc/skiff/mirrors"
            - "--set=sasl.enabled.mechanisms=SCRAM-SHA-512"
            - "--set=super.users=User:admin;User:CN=admin"
          ports:
            - {name: client, containerPort: 9092}
            - {name: internal, containerPort: 9094}
            - {name: admin, containerPort: 9645}
          image: "localhost/skiff:latest"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            # A running node finds new voters by itself, so a change of this list needs no restart.
            - name: SKIFF_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
              valueFrom: {configMapKeyRef: {name: skiff-cluster, key: controllers}}
          resources: {"limits":{"memory":"2Gi"},"requests":{"cpu":"500m","memory":"2Gi"}}
          # A broker is ready when it is back in its ISRs, and a quorum node when it votes. An update waits for that.
          readinessProbe:
            httpGet: {path: /readyz/in-sync, port: admin, scheme: HTTPS}
            # CoreDNS serves the old pod's address for up to 30 s. Until then, the next broker must not hand over leadership to this one.
            initialDelaySeconds: 30
            periodSeconds: 2
            timeoutSeconds: 5
          # A start may take up to a day, because a restart would not shorten the recovery of a log.
          startupProbe:
            httpGet: {path: /livez, port: admin, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 43200
          livenessProbe:
            httpGet: {path: /livez, port: admin, scheme: HTTPS}
            timeoutSeconds: 10
            failureThreshold: 12
          volumeMounts:
            - {name: data, mountPath: /var/lib/skiff}
            - {name: tls, mountPath: /etc/skiff/tls, readOnly: true}
            - {name: mirrors, mountPath: /etc/skiff/mirrors, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: tls
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: skiff-broker-tls}
              - secret: {name: skiff-metrics, items: [{key: token, path: token}]}
        - {name: mirrors, secret: {secretName: "skiff-mirrors", optional: true, defaultMode: 0440}}
        # Only the init container mounts this. The broker has no credentials for Kubernetes.
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
---
# Source: skiff/templates/quorum.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: skiff-quorum
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: quorum
spec:
  serviceName: skiff-quorum
  replicas: 3
  ordinals: {start: 1001}
  # After all pods were deleted, the first one alone would never become ready. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: skiff
      app.kubernetes.io/instance: "skiff"
      app.kubernetes.io/component: quorum
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: skiff
        app.kubernetes.io/instance: "skiff"
        app.kubernetes.io/component: quorum
      annotations:
        kubectl.kubernetes.io/default-container: skiff
    spec:
      enableServiceLinks: false
      securityContext:
        fsGroup: 1001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1001
        runAsNonRoot: true
        runAsUser: 1001
        seccompProfile:
          type: RuntimeDefault
      automountServiceAccountToken: false
      # SIGTERM hands over leadership and flushes the logs.
      terminationGracePeriodSeconds: 120
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: skiff
              app.kubernetes.io/instance: "skiff"
              app.kubernetes.io/component: quorum
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: skiff
              app.kubernetes.io/instance: "skiff"
              app.kubernetes.io/component: quorum
      containers:
        - name: skiff
          command: [skiff, quorumd]
          args:
            - --advertised-listeners=CONTROLLER://$(POD_NAME).skiff-quorum.skiff.svc.cluster.local:9093
            - "--set=admin.listeners=:9644"
            - "--set=admin.tls=true"
            - "--set=admin.token.file=/etc/skiff/tls/token"
            - "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
            - "--set=controller.quorum.auto.join.enable=true"
            - "--set=controller.tls=required"
            - "--set=listeners=CONTROLLER://:9093"
            - "--set=log.dirs=/var/lib/skiff/quorum"
            - "--set=node.id=$(NODE_ID)"
            - "--set=node.identity=certificate"
            - "--set=refusal.stay=true"
            - "--set=tls.ca.file=/etc/skiff/tls/ca.crt"
            - "--set=tls.cert.file=/etc/skiff/tls/$(NODE_ID).crt"
            - "--set=tls.key.file=/etc/skiff/tls/$(NODE_ID).key"
            - "--set=balance.mode=auto"
            - "--set=default.replication.factor=3"
            - "--set=min.insync.replicas=2"
            - "--set=super.users=User:admin;User:CN=admin"
          ports:
            - {name: quorum, containerPort: 9093}
            - {name: admin, containerPort: 9644}
          image: "localhost/skiff:latest"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            # A running node finds new voters by itself, so a change of this list needs no restart.
            - name: SKIFF_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
              valueFrom: {configMapKeyRef: {name: skiff-cluster, key: controllers}}
          resources: {"limits":{"memory":"512Mi"},"requests":{"cpu":"100m","memory":"512Mi"}}
          # A broker is ready when it is back in its ISRs, and a quorum node when it votes. An update waits for that.
          readinessProbe:
            httpGet: {path: /readyz/in-sync, port: admin, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 5
          # A start may take up to a day, because a restart would not shorten the recovery of a log.
          startupProbe:
            httpGet: {path: /livez, port: admin, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 43200
          livenessProbe:
            httpGet: {path: /livez, port: admin, scheme: HTTPS}
            timeoutSeconds: 10
            failureThreshold: 12
          volumeMounts:
            - {name: data, mountPath: /var/lib/skiff}
            - {name: tls, mountPath: /etc/skiff/tls, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: tls
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: skiff-quorum-tls}
              - secret: {name: skiff-metrics, items: [{key: token, path: token}]}
---
# Source: skiff/templates/prepare.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: skiff-prepare
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: prepare
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
---
# Source: skiff/templates/prepare.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: skiff-prepare
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: prepare
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, patch]
    resourceNames:
      - skiff-ca
      - skiff-quorum-tls
      - skiff-broker-tls
      - skiff-admin-tls
      - skiff-console-tls
      - skiff-superuser
      - skiff-metrics
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, patch]
    resourceNames: [skiff-cluster]
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, delete]}
---
# Source: skiff/templates/prepare.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: skiff-prepare
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: prepare
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: skiff-prepare}
subjects:
  - {kind: ServiceAccount, name: skiff-prepare, namespace: "skiff"}
---
# Source: skiff/templates/prepare.yaml
# This Job writes the Secrets, so that no manifest contains a key. Before a StatefulSet shrinks, it removes the nodes of
# the surplus pods from the cluster, and deletes their claims.
apiVersion: batch/v1
kind: Job
metadata:
  name: skiff-prepare
  namespace: "skiff"
  labels:
    app.kubernetes.io/name: skiff
    app.kubernetes.io/instance: "skiff"
    app.kubernetes.io/component: prepare
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 1
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        app.kubernetes.io/name: skiff
        app.kubernetes.io/instance: "skiff"
        app.kubernetes.io/component: prepare
    spec:
      enableServiceLinks: false
      securityContext:
        fsGroup: 1001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1001
        runAsNonRoot: true
        runAsUser: 1001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: skiff-prepare
      restartPolicy: Never
      containers:
        - name: skiff
          image: "localhost/skiff:latest"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          command: [skiff, kubernetes, prepare]
          args:
            - --name=skiff
            - --domain=skiff.svc.cluster.local
            - --brokers=3
            - --voters=3
            - --certificates=issued
            - "--broker-config=auto.create.topics.enable=false"
            - "--broker-config=default.replication.factor=3"
            - "--broker-config=min.insync.replicas=2"
            - "--quorum-config=balance.mode=auto"
            - "--quorum-config=default.replication.factor=3"
            - "--quorum-config=min.insync.replicas=2"
          env:
            - {name: SKIFF_CONTROLLERS, value: "skiff-quorum-1001.skiff-quorum.skiff.svc.cluster.local:9093,skiff-quorum-1002.skiff-quorum.skiff.svc.cluster.local:9093,skiff-quorum-1003.skiff-quorum.skiff.svc.cluster.local:9093"}
            - {name: SKIFF_COMMAND_CONFIG, value: /etc/skiff/tool/client.properties}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 1Gi}
          volumeMounts:
            - {name: tool, mountPath: /etc/skiff/tool, readOnly: true}
      volumes:
        # The first installation has neither of these yet, and does not need them.
        - name: tool
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: skiff-cluster
                  items: [{key: client.properties, path: client.properties}]
                  optional: true
              - secret:
                  name: skiff-admin-tls
                  optional: true

