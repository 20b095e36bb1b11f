# docs/operate/kubernetes.md explains these values. Use the chart and the image of the same version of Skiff.

image:
  repository: localhost/skiff
  # Quote a tag such as "1.0", or YAML reads it as a number.
  tag: latest
  pullPolicy: IfNotPresent
  # Names of Secrets with the credentials of the registry.
  pullSecrets: []

# The DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

# Keys of docs/reference/config.md for brokers and quorum nodes. A change restarts the pods one by one.
config:
  default.replication.factor: 3
  min.insync.replicas: 2

broker:
  # The brokers have the ids 1, 2, ... A lower number moves the replicas away, and then deletes the surplus volumes.
  replicas: 3
  # Keys for brokers only. They take precedence over those above.
  config:
    auto.create.topics.enable: false
  # Names of Secrets to mount at /etc/skiff/secrets/NAME, for keys that end with .file.
  secrets: []
  # An empty className selects the default class. To change these later, see "Enlarge the volumes".
  storage:
    size: 100Gi
    className: ""
  resources:
    requests: {cpu: 500m, memory: 2Gi}
    limits: {memory: 2Gi}
  podAnnotations: {}
  podLabels: {}
  # Further entries of the pod's env, volumes and volumeMounts.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}

quorum:
  # 1, 3, 5 or 7. The quorum nodes have the ids 1001, 1002, ...
  replicas: 3
  # With false, the first installation leaves the quorum empty, so that you can restore a snapshot into it.
  init: true
  config:
    balance.mode: auto
  secrets: []
  storage:
    size: 10Gi
    className: ""
  # Hourly snapshots of the metadata on another volume. Set size or existingClaim to turn them on.
  snapshots:
    # Each quorum node gets a second volume of this size and class.
    size: ""
    className: ""
    # All quorum nodes share this PersistentVolumeClaim, which needs the mode ReadWriteMany.
    existingClaim: ""
  resources:
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 512Mi}
  podAnnotations: {}
  podLabels: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  # The next three also apply to the admin pod, the console and the Jobs.
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}

# Topics, configs, ACLs, quotas and users. A Job runs `skiff apply` after each installation and upgrade.
apply:
  # The file of `skiff apply`, as YAML below this key or with --set-file apply.file=FILE. null turns the Job off.
  # A user's password_file must be /etc/skiff/secrets/SECRET/KEY. The Job mounts that Secret.
  file: null
  # Remove the ACLs, quotas and configs that are in the file's scope, but not in the file.
  prune: false
  # A plan that can remove records or weaken a guarantee fails, and the Job prints a checksum such as file-1a2b3c4d.
  # That value confirms the plans of this one file. true confirms those of every file.
  confirm: false
  # Also set the passwords of existing users.
  setPasswords: false

mirror:
  # The Secret with a key NAME.properties for each mirror. The brokers and the admin pod have it at /etc/skiff/mirrors.
  # It may be created or changed at any time, without a restart. "" stands for the chart's prefix, as in skiff-mirrors.
  secret: ""

# These two cannot change after the installation.
security:
  # TLS on every port, SCRAM-SHA-512 for clients, and ACLs. With false, every pod can read and change everything.
  enabled: true
  # With true, you or cert-manager provide the certificates. Otherwise the chart creates a CA and renews them.
  ownCertificates: false

rack:
  # The label of a Kubernetes node that becomes broker.rack. Reading it needs a ClusterRole; "" turns both off.
  nodeLabel: topology.kubernetes.io/zone

# Access for clients outside Kubernetes, through one Service for each broker.
external:
  # NodePort or LoadBalancer. "" turns it off.
  type: ""
  # The DNS name or IP address under which clients reach a broker. {id} stands for its id, as in broker-{id}.example.com.
  host: ""
  # For NodePort, the port of broker 1. Each further broker has the next port. Load balancers use port 9095.
  firstNodePort: 30001
  # For LoadBalancer, the client networks to admit, such as 203.0.113.0/24. An empty list admits all.
  loadBalancerSourceRanges: []
  # Annotations of each Service. {id} works in the values.
  annotations: {}

console:
  enabled: true
  # Host names besides localhost and the Service's name, such as that of an Ingress.
  allowedHosts: []

# A PodMonitor and a PrometheusRule for the Prometheus Operator, and a ConfigMap with the dashboard for Grafana.
monitoring:
  enabled: false
  # The labels by which your Prometheus selects such objects.
  labels: {}

networkPolicy:
  # Admit only the pods of this release to the quorum port.
  enabled: true

# Further labels of all pods.
podLabels: {}

# The pod security context. On OpenShift, set the three ids to null.
podSecurityContext:
  runAsUser: 1001
  runAsGroup: 1001
  fsGroup: 1001
