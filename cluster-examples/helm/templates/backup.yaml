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
              {{- include "flotilla.jobContainer" . | nindent 14 }}
              # A restored or recovered cluster cannot continue the old backup, so it gets a directory next to it. The
              # incarnation of the default stream identifies the cluster, and is part of its subdirectory's name.
              command:
                - tini
                - --
                - sh
                - -ec
                - |
                  directory=$1; shift
                  stream=$(flotilla stream show default --json "$@")
                  id=$(printf %s "$stream" | node -p 'JSON.parse(fs.readFileSync(0)).incarnation.slice(0, 8)')
                  if [ -d "$directory-$id" ] || { [ -d "$directory" ] && [ ! -d "$directory/default@$id" ]; }; then
                    directory=$directory-$id
                  fi
                  echo "Backing up into $directory"
                  exec flotilla backup --all "$@" "$directory"
                - flotilla
              args:
                - /backup/cluster
                - --host={{ include "flotilla.addresses" . }}
                - --cluster-key={{ include "flotilla.clusterKeys" . }}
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
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec: {{- include "flotilla.claim" .Values.backup | nindent 2 }}
---
# Most storage classes bind a claim only when a pod uses it, and "helm install --wait" waits for that.
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be updated, so its name changes with its inputs. Under Argo CD, the revision is always 1.
  name: {{ include "flotilla.name" . }}-bind-{{ list .Release.Revision .Chart.Version .Chart.AppVersion .Values | toJson | sha256sum | trunc 8 }}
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
          {{- include "flotilla.jobContainer" . | nindent 10 }}
          command: [test, -w, /backup]
          volumeMounts:
            - { name: backup, mountPath: /backup }
      volumes:
        - name: backup
          persistentVolumeClaim:
            claimName: {{ $name }}
{{- end }}
{{- end }}
