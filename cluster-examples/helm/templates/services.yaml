# Gives each pod a stable name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "flotilla.name" . }}-nodes
  labels: {{- include "flotilla.nodeLabels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "flotilla.nodeLabels" . | nindent 4 }}
  ports:
    - { name: grpc, port: {{ .Values.ports.grpc }}, targetPort: grpc, appProtocol: tls }
    - { name: https, port: {{ .Values.ports.http }}, targetPort: https }
---
# The entry point for clients. It includes only ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "flotilla.name" . }}
  labels: {{- include "flotilla.labels" . | nindent 4 }}
spec:
  selector: {{- include "flotilla.nodeLabels" . | nindent 4 }}
  ports:
    - { name: grpc, port: {{ .Values.ports.grpc }}, targetPort: grpc, appProtocol: tls }
    - { name: https, port: {{ .Values.ports.http }}, targetPort: https }
