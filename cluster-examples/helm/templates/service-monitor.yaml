{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "flotilla.name" . }}
  labels: {{ merge (include "flotilla.labels" . | fromYaml) .Values.serviceMonitor.labels | toJson }}
spec:
  # Sets job="flotilla", which the alert rules expect.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "flotilla.nodeLabels" . | nindent 6 }}
  endpoints:
    - port: https
      scheme: https
      interval: {{ .Values.serviceMonitor.interval }}
      authorization:
        credentials: { name: {{ quote .Values.serviceMonitor.secretName }}, key: api-key }
      tlsConfig:
        serverName: node.flotilla.internal
        ca:
          secret: { name: {{ quote .Values.serviceMonitor.secretName }}, key: ca.pem }
{{- end }}
