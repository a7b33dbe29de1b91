# The image of `make image`.
image: localhost/weir:0.6.0
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Where HA metadata, programs, checkpoints and savepoints are kept. Set one of the two. The chart never deletes anything there.
storage:
  url: ""    # s3://bucket/folder, gs://bucket/folder, az://container/folder, or another form of docs/stores.md
  claim: ""  # a PersistentVolumeClaim with ReadWriteMany that user 65532 can write; it is mounted at /shared

# Scheduled savepoints of all jobs whose WeirJob or program does not say otherwise (docs/savepoints.md#on-a-schedule).
savepoints:
  interval: ""  # such as 6h; by default none are scheduled
  keep: 3
  folder: ""    # for all savepoints: a URL as in storage.url, or a path in all pods; by default savepoints/ in the storage

# Settings of the cluster and defaults of its jobs (weir config list -o wide), with dots: {s3.endpoint: "https://…"}
config: {}

# For JobManagers and TaskManagers, such as the credentials of the store. Values for Env.Param belong in the env of a WeirJob.
env: []
envFrom: []
volumes: []
volumeMounts: []
serviceAccount:
  # With annotations, or after an upgrade from a release that had it, both daemons share the account weir. One whose own
  # serviceAccount below has any value leaves it.
  annotations: {}

# For all pods.
podSecurityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
  # The image's group, so that it can write new volumes. On OpenShift the chart leaves this number out. The kubelet may give all
  # files of storage.claim to this group once; set null if the volume is very large, or if others rely on its groups.
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
# Labels of nodes over which the pods of each kind are spread. Where nodes lack one, only kubernetes.io/hostname counts.
spreadOver: [topology.kubernetes.io/zone, kubernetes.io/hostname]
# How long a pod stays on a node that is not ready or unreachable, unless its own tolerations cover that.
deadNodeSeconds: 20

tls:
  # cert-manager makes and renews the Secrets weir-jobmanager and weir-taskmanager, with the CA in the Secret weir-ca.
  certManager: false
  issuerRef: {}  # instead of weir-ca, such as {kind: ClusterIssuer, name: company}; read docs/deploy/chart.md first

jobManager:
  replicas: 2
  resources:
    requests: {cpu: 100m, memory: 1Gi, ephemeral-storage: 2Gi}
    limits: {memory: 1Gi}
  pod: {}  # more fields of the pod's spec, such as nodeSelector, tolerations or priorityClassName; containers and volumes are added
  podAnnotations: {}
  podLabels: {}
  serviceAccount:  # its cloud identity needs the whole storage folder
    create: true
    name: ""  # by default weir-jobmanager
    annotations: {}
    labels: {}

taskManager:
  replicas: 2  # with the operator: at least so many
  slots: 2
  # The operator starts as many as the jobs want slots for, and spare ones for a quick recovery.
  maxReplicas: 10
  spareReplicas: 0
  scaleDownSeconds: 300
  # How long a pod that is to end waits for its subtasks to move. After that their jobs restart from the last checkpoint.
  drainSeconds: 120
  secrets: ""  # a Secret whose keys jobs read with Env.Secret
  dataVolume: {}  # for the state that jobs work with, such as {ephemeral: …}; by default an emptyDir, which is ephemeral-storage
  resources:
    requests: {cpu: 250m, memory: 2Gi, ephemeral-storage: 4Gi}
    limits: {memory: 2Gi}
  pod: {}
  podAnnotations: {}
  podLabels: {}
  serviceAccount:  # every job has its cloud identity
    create: true
    name: ""  # by default weir-taskmanager
    annotations: {}
    labels: {}

operator:
  enabled: true
  image: localhost/weir-operator:0.6.0  # of `make operator-image`
  replicas: 1
  resources:
    requests: {cpu: 10m, memory: 256Mi, ephemeral-storage: 128Mi}
    limits: {memory: 256Mi}
  upgradeResources:  # of the pods of its Jobs, which run `weir upgrade` and build the program's plan
    requests: {cpu: 10m, memory: 128Mi, ephemeral-storage: 256Mi}
    limits: {memory: 1Gi}
  # These three are also for the pods of its Jobs; a serviceAccountName in pod is only for those.
  pod: {}
  podAnnotations: {}
  podLabels: {}
  serviceAccount:  # it needs no cloud identity
    create: true
    name: ""  # by default weir-operator
    annotations: {}
    labels: {}

networkPolicy:
  enabled: true
  # Who may reach the REST API and the metrics, as `from` of a NetworkPolicy. By default: all pods of the namespace.
  clients:
    - podSelector: {}
  # Who else may with monitoring.enabled. By default: the Prometheus operator's servers in all namespaces.
  prometheus:
    - namespaceSelector: {}
      podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}

monitoring:
  enabled: false  # PodMonitors and alerts for the Prometheus operator
  labels: {}      # by which your Prometheus selects them
