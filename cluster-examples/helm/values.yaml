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
  # Another entry of that Secret, which the nodes also accept during a key rotation. See the README.
  secondKey: ""

tls:
  # An existing Secret with "tls.crt" and "tls.key", for browsers and other clients without the cluster's CA.
  secretName: ""

user:
  # Set this to false on OpenShift, which assigns the ids itself.
  fixed: true
  uid: 1000
  gid: 1000

clusterDomain: cluster.local
# Use "::" in an IPv6 or dual-stack cluster.
listenAddress: 0.0.0.0
ports:
  grpc: 3000
  http: 4000

# Additional options of "flotilla serve", such as ["--max-cache-memory=256MiB"].
extraArgs: []
extraEnv: []

storage:
  # To change this later, follow the README's steps.
  size: 10Gi
  # Empty selects the default storage class.
  className: ""

resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    memory: 1Gi
# The resources of the rollout, backup and maintenance pods. A namespace with a ResourceQuota may require them.
jobResources: {}

# "required" puts each pod on its own Kubernetes node. Use "preferred" on a development cluster.
antiAffinity: required
topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
podAnnotations: {}

# A Job that replaces outdated pods after each upgrade. Without it, a pod changes only when you delete it.
rollout:
  enabled: true
  deadlineSeconds: 3600

# Renders a pod with the volume of this actor, for offline commands. See the README.
maintenance:
  actor: 0

# Requires the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
  # An existing Secret with "ca.pem" and an "api-key" that has the monitor permission.
  secretName: flotilla-monitor

backup:
  # Continuous backup to a bucket, such as s3://backups/shop. To turn it off again, set it to "none".
  url: ""
  # An existing Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and, if needed, AWS_ENDPOINT_URL.
  credentialsSecret: ""
  # An existing Secret whose "backup.key" is the output of "flotilla keygen --backup". Empty disables encryption.
  keySecret: ""
  # An existing ServiceAccount for the nodes, to use its role instead of an access key.
  serviceAccountName: ""

  # If you have no bucket: runs "flotilla backup --all" into a volume that outlives the release.
  enabled: false
  schedule: "17 * * * *"
  # A run that takes longer is stopped. Allow for the first one, which copies everything.
  deadlineSeconds: 10800
  size: 20Gi
  className: ""
  # Use this PersistentVolumeClaim instead of creating one.
  existingClaim: ""
