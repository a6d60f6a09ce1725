{{- with .Values.maintenance.actor }}
{{- $set := include "flotilla.name" $ }}
# An idle pod with a stopped node's volume, for the offline commands.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $set }}-maintenance
  labels: {{- include "flotilla.labels" $ | nindent 4 }}
    app.kubernetes.io/component: maintenance
spec:
  {{- include "flotilla.pod" $ | nindent 2 }}
  {{- include "flotilla.bucketAccount" $ | nindent 2 }}
  containers:
    - name: maintenance
      {{- include "flotilla.jobContainer" $ | nindent 6 }}
      {{- include "flotilla.bucketCredentials" $ | nindent 6 }}
      command: [tini, --, sleep, infinity]
      volumeMounts:
        - { name: data, mountPath: /data }
        {{- if $.Values.backup.enabled }}
        - { name: backup, mountPath: /backup }
        {{- end }}
        {{- include "flotilla.volumeMounts" $ | nindent 8 }}
        {{- include "flotilla.backupKeyMount" $ | nindent 8 }}
  volumes:
    - name: data
      persistentVolumeClaim:
        claimName: data-{{ $set }}-{{ sub (int .) 1 }}
    {{- if $.Values.backup.enabled }}
    - name: backup
      persistentVolumeClaim:
        claimName: {{ $.Values.backup.existingClaim | default (printf "%s-backup" $set) | quote }}
    {{- end }}
    {{- include "flotilla.volumes" $ | nindent 4 }}
    {{- include "flotilla.backupKeyVolume" $ | nindent 4 }}
{{- end }}
