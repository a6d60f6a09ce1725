apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "flotilla.name" . }}
  labels: {{- include "flotilla.labels" . | nindent 4 }}
spec:
  # A stream with three replicas tolerates one missing node, whatever the size of the cluster.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "flotilla.nodeLabels" . | nindent 6 }}
