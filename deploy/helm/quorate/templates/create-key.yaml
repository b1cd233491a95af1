{{- /*
A Job creates the cluster key, because a template would produce a new one each time it is rendered.
The Secret does not belong to the release, so it survives an upgrade and an uninstallation. Helm
deletes the Job and its permission to create Secrets as soon as the Job has succeeded.
*/}}
{{- define "quorate.createKeyMetadata" -}}
name: quorate-create-key
namespace: {{ toJson .Release.Namespace }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "quorate.createKeyMetadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "quorate.createKeyMetadata" . | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [quorate-key], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [quorate-members], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "quorate.createKeyMetadata" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: quorate-create-key}
subjects: [{kind: ServiceAccount, name: quorate-create-key, namespace: {{ toJson .Release.Namespace }}}]
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.createKeyMetadata" . | nindent 2 }}
    helm.sh/hook-weight: "1"
spec:
  backoffLimit: 4
  # Deletes the Job if it was applied from `helm template`.
  ttlSecondsAfterFinished: 300
  template:
    spec:
      {{- include "quorate.scheduling" . | nindent 6 }}
      # The DaemonSet's tolerations would let this pod be scheduled on a node that is down.
      tolerations: {{ toJson .Values.createKey.tolerations }}
      serviceAccountName: quorate-create-key
      restartPolicy: Never
      containers:
        - name: create-key
          {{- include "quorate.image" . | nindent 10 }}
          command:
            - /usr/bin/quorate-services
            - create-key
            - --namespace={{ .Release.Namespace }}
            - --first-members={{ .Values.firstMembers }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            runAsNonRoot: true
            runAsUser: 65534
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
