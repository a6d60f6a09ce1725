# The number of nodes. Remove a member from the cluster before you lower it.
replicas: 3

# Build the image from the repository's Dockerfile and push it to your registry.
image:
  repository: flotilla
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# An existing Secret that contains the output of "flotilla keygen".
clusterKey:
  secretName: flotilla-cluster-key
  key: cluster.key

clusterDomain: cluster.local
ports:
  grpc: 3000
  http: 4000

# Additional options of "flotilla serve", such as ["--max-cache-memory=256MiB"].
extraArgs: []
extraEnv: []

storage:
  size: 10Gi
  # Empty selects the default storage class.
  className: ""

resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    memory: 1Gi

# "required" puts each pod on its own Kubernetes node. Use "preferred" on a development cluster.
antiAffinity: required
topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
podAnnotations: {}

# Requires the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
  # An existing Secret with "ca.pem" and an "api-key" that has the monitor permission.
  secretName: flotilla-monitor

# Runs "flotilla backup --all" into a volume that outlives the release.
backup:
  enabled: false
  schedule: "17 * * * *"
  size: 20Gi
  className: ""
  # Use this PersistentVolumeClaim instead of creating one.
  existingClaim: ""
