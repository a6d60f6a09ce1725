{{- if .Values.backup.enabled }}
{{- $name := printf "%s-backup" (include "flotilla.name" .) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  labels: {{- include "flotilla.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A stuck job would otherwise suppress all later ones.
      activeDeadlineSeconds: {{ int .Values.backup.deadlineSeconds }}
      template:
        metadata:
          labels: {{- include "flotilla.labels" . | nindent 12 }}
            app.kubernetes.io/component: backup
        spec:
          {{- include "flotilla.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "flotilla.container" . | nindent 14 }}
              command: [tini, --, flotilla]
              args:
                - backup
                - --all
                - --host={{ include "flotilla.addresses" . }}
                - --cluster-key=/etc/flotilla/cluster.key
                - /backup/cluster
              volumeMounts:
                - name: backup
                  mountPath: /backup
                {{- include "flotilla.volumeMounts" . | nindent 16 }}
          volumes:
            - name: backup
              persistentVolumeClaim:
                claimName: {{ .Values.backup.existingClaim | default $name | quote }}
            {{- include "flotilla.volumes" . | nindent 12 }}
{{- if not .Values.backup.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  labels: {{- include "flotilla.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec: {{- include "flotilla.claim" .Values.backup | nindent 2 }}
---
# Most storage classes bind a claim only when a pod uses it, and "helm install --wait" waits for that.
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be updated, so each revision has its own.
  name: {{ include "flotilla.name" . }}-bind-{{ .Release.Revision }}
  labels: {{- include "flotilla.labels" . | nindent 4 }}
spec:
  activeDeadlineSeconds: {{ int .Values.backup.deadlineSeconds }}
  template:
    metadata:
      labels: {{- include "flotilla.labels" . | nindent 8 }}
        app.kubernetes.io/component: backup
    spec:
      {{- include "flotilla.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: bind
          {{- include "flotilla.container" . | nindent 10 }}
          command: [test, -w, /backup]
          volumeMounts:
            - { name: backup, mountPath: /backup }
      volumes:
        - name: backup
          persistentVolumeClaim:
            claimName: {{ $name }}
{{- end }}
{{- end }}
