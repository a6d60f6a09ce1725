{{- if .Values.rollout.enabled }}
{{- $set := include "flotilla.name" . }}
{{- $name := printf "%s-rollout" $set }}
{{- $pods := list }}
{{- range $ordinal := until (int .Values.replicas) }}
{{- $pods = append $pods (printf "%s-%d" $set $ordinal) }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "flotilla.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "flotilla.labels" . | nindent 4 }}
rules:
  - { apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ quote $set }}] }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  - { apiGroups: [""], resources: [pods], verbs: [delete], resourceNames: {{ toJson $pods }} }
  - { apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: {{ toJson $pods }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "flotilla.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "flotilla.labels" . | nindent 4 }}
data:
  rollout.mjs: {{ .Files.Get "files/rollout.mjs" | quote }}
---
# Replaces the outdated pods. After an install, it only waits until they are ready.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "flotilla.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    # Argo CD starts a PostSync hook or a later wave only once all pods are ready, so neither could replace a crashing pod.
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
spec:
  activeDeadlineSeconds: {{ int .Values.rollout.deadlineSeconds }}
  template:
    metadata:
      labels: {{- include "flotilla.labels" . | nindent 8 }}
        app.kubernetes.io/component: rollout
    spec:
      {{- include "flotilla.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      containers:
        - name: rollout
          {{- include "flotilla.jobContainer" . | nindent 10 }}
          command: [tini, --, node]
          args: [/opt/rollout/rollout.mjs, {{ quote .Release.Namespace }}, {{ quote $set }}, /var/run/account]
          env:
            - name: FLOTILLA_CLIENT_HOST
              value: {{ include "flotilla.addresses" . }}
            - name: FLOTILLA_CLIENT_CLUSTER_KEY
              value: {{ include "flotilla.clusterKeys" . }}
          volumeMounts:
            - { name: script, mountPath: /opt/rollout, readOnly: true }
            - { name: account, mountPath: /var/run/account, readOnly: true }
            {{- include "flotilla.volumeMounts" . | nindent 12 }}
      volumes:
        - name: script
          configMap: { name: {{ $name }} }
        - name: account
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt }
        {{- include "flotilla.volumes" . | nindent 8 }}
{{- end }}
