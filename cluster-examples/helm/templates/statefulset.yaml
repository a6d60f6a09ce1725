{{- $apart := dict "topologyKey" .Values.topologyKey "labelSelector" (dict "matchLabels" (include "flotilla.nodeLabels" . | fromYaml)) }}
{{- /* With --reuse-values, the values of an earlier chart have no "tls". */}}
{{- $certificate := (.Values.tls).secretName }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "flotilla.name" . }}
  labels: {{- include "flotilla.nodeLabels" . | nindent 4 }}
spec:
  serviceName: {{ include "flotilla.name" . }}-nodes
  replicas: {{ .Values.replicas }}
  # A node is not ready until its peers are running, so the pods must start together.
  podManagementPolicy: Parallel
  # A rolling update would stop a pod while another is down or behind, so the Job in rollout.yaml replaces the pods.
  updateStrategy:
    type: OnDelete
    # Removes the default that Kubernetes added under an earlier version of this chart.
    rollingUpdate: null
  selector:
    matchLabels: {{- include "flotilla.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "flotilla.nodeLabels" . | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "flotilla.pod" . | nindent 6 }}
      {{- include "flotilla.bucketAccount" . | nindent 6 }}
      terminationGracePeriodSeconds: 30
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $apart }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {{ toJson $apart }}
          {{- end }}
      containers:
        - name: flotilla
          {{- include "flotilla.container" . | nindent 10 }}
          {{- include "flotilla.bucketCredentials" . | nindent 10 }}
          # Ordinals start at 0 and actor ids at 1. The command replaces the image's entry point, including tini.
          command:
            - tini
            - --
            - sh
            - -c
            - 'exec flotilla serve --actor-id "$((${POD_NAME##*-} + 1))" "$@"'
            - flotilla
          args:
            - {{ printf "--host=%s" .Values.listenAddress | quote }}
            - --port={{ .Values.ports.grpc }}
            - --http-port={{ .Values.ports.http }}
            - --advertise=$(POD_NAME).{{ include "flotilla.addressSuffix" . }}
            {{- if gt (int .Values.replicas) 1 }}
            {{- range include "flotilla.addresses" . | splitList "," }}
            - --peer-addr={{ . }}
            {{- end }}
            {{- end }}
            - --data-dir=/data
            - --cluster-key=/etc/flotilla/cluster.key
            {{- if .Values.clusterKey.secondKey }}
            - --cluster-key=/etc/flotilla/second.key
            {{- end }}
            {{- if $certificate }}
            - --tls-cert=/etc/flotilla-tls/tls.crt
            - --tls-key=/etc/flotilla-tls/tls.key
            {{- end }}
            {{- with .Values.backup.url }}
            - {{ printf "--backup-url=%s" . | quote }}
            {{- if $.Values.backup.keySecret }}
            - --backup-key=/etc/flotilla-backup/backup.key
            {{- end }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # For commands run with kubectl exec.
            - name: FLOTILLA_CLIENT_HOST
              value: $(POD_NAME).{{ include "flotilla.addressSuffix" . }}
            - name: FLOTILLA_CLIENT_CLUSTER_KEY
              value: {{ include "flotilla.clusterKeys" . }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - name: grpc
              containerPort: {{ .Values.ports.grpc }}
            - name: https
              containerPort: {{ .Values.ports.http }}
          # Allows half an hour for a data migration.
          startupProbe:
            httpGet: { path: /livez, port: https, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: { path: /livez, port: https, scheme: HTTPS }
            timeoutSeconds: 5
            failureThreshold: 6
          # The disruption budget counts ready pods, so a new node must not be ready while it copies its streams.
          readinessProbe:
            httpGet: { path: "/readyz?joined", port: https, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - name: data
              mountPath: /data
            {{- include "flotilla.volumeMounts" . | nindent 12 }}
            {{- include "flotilla.backupKeyMount" . | nindent 12 }}
            {{- if $certificate }}
            - { name: tls, mountPath: /etc/flotilla-tls, readOnly: true }
            {{- end }}
      volumes: {{- include "flotilla.volumes" . | nindent 8 }}
        {{- include "flotilla.backupKeyVolume" . | nindent 8 }}
        {{- with $certificate }}
        - name: tls
          secret:
            secretName: {{ quote . }}
            defaultMode: 288
            items:
              - { key: tls.crt, path: tls.crt }
              - { key: tls.key, path: tls.key }
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec: {{- include "flotilla.claim" .Values.storage | nindent 8 }}
