{{/* Leaves room for the suffixes of the CronJob and its pods. */}}
{{- define "flotilla.name" -}}
{{- ternary .Release.Name (printf "%s-flotilla" .Release.Name) (contains "flotilla" .Release.Name) | trunc 45 | trimSuffix "-" -}}
{{- end }}

{{- define "flotilla.labels" -}}
app.kubernetes.io/name: flotilla
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "flotilla.nodeLabels" -}}
{{ include "flotilla.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* The part of a node's address that follows its pod name. */}}
{{- define "flotilla.addressSuffix" -}}
{{ include "flotilla.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:{{ .Values.ports.grpc }}
{{- end }}

{{- define "flotilla.addresses" -}}
{{- range $ordinal := until (int .Values.replicas) -}}
{{ if $ordinal }},{{ end }}{{ include "flotilla.name" $ }}-{{ $ordinal }}.{{ include "flotilla.addressSuffix" $ }}
{{- end -}}
{{- end }}

{{- define "flotilla.pod" -}}
automountServiceAccountToken: false
# Variables for a service named "flotilla-server" or "flotilla-client" would be read as options.
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  {{- if .Values.user.fixed }}
  runAsUser: {{ int .Values.user.uid }}
  runAsGroup: {{ int .Values.user.gid }}
  fsGroup: {{ int .Values.user.gid }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- end }}

{{- define "flotilla.container" -}}
image: {{ printf "%s:%v" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* Every container except the nodes. With --reuse-values, the values of an earlier chart have no "jobResources". */}}
{{- define "flotilla.jobContainer" -}}
{{ include "flotilla.container" . }}
{{- with .Values.jobResources }}
resources: {{ toJson . }}
{{- end }}
{{- end }}

{{/* For the CLI, which must trust both keys while the nodes change from one to the other. */}}
{{- define "flotilla.clusterKeys" -}}
/etc/flotilla/cluster.key{{ if .Values.clusterKey.secondKey }},/etc/flotilla/second.key{{ end }}
{{- end }}

{{- define "flotilla.volumes" -}}
- name: cluster-key
  secret:
    secretName: {{ .Values.clusterKey.secretName | quote }}
    # 0440. The file belongs to root, and the node reads it through fsGroup.
    defaultMode: 288
    items:
      - key: {{ .Values.clusterKey.key | quote }}
        path: cluster.key
      {{- with .Values.clusterKey.secondKey }}
      - key: {{ quote . }}
        path: second.key
      {{- end }}
- name: tmp
  emptyDir: {}
{{- end }}

{{- define "flotilla.volumeMounts" -}}
- name: cluster-key
  mountPath: /etc/flotilla
  readOnly: true
- name: tmp
  mountPath: /tmp
{{- end }}

{{- define "flotilla.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ quote .size }}
{{- end }}

{{/* The next four give the nodes and the maintenance pod access to the continuous backup. */}}
{{- define "flotilla.bucketAccount" -}}
{{- with .Values.backup.serviceAccountName -}}
serviceAccountName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "flotilla.bucketCredentials" -}}
{{- with .Values.backup.credentialsSecret -}}
envFrom:
  - secretRef: { name: {{ quote . }} }
{{- end }}
{{- end }}

{{- define "flotilla.backupKeyVolume" -}}
{{- with .Values.backup.keySecret -}}
- name: backup-key
  secret:
    secretName: {{ quote . }}
    defaultMode: 288
    items:
      - { key: backup.key, path: backup.key }
{{- end }}
{{- end }}

{{- define "flotilla.backupKeyMount" -}}
{{- if .Values.backup.keySecret -}}
- { name: backup-key, mountPath: /etc/flotilla-backup, readOnly: true }
{{- end }}
{{- end }}
