{{- /*
Creates the Secret RELEASE-secrets, unless it exists. A Job does that, because Argo CD and Flux would get new random values from a template
each time. The Secret does not belong to the release, so it stays with the volumes after helm uninstall.
*/}}
{{- define "tenure.hook" -}}
metadata:
  name: {{ .Release.Name }}-secrets
  labels: {{ include "tenure.labels" . | fromYaml | toJson }}
  annotations: { helm.sh/hook: pre-install, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded" }
{{- end }}
apiVersion: v1
kind: ServiceAccount
{{ include "tenure.hook" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "tenure.hook" . }}
rules:
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "tenure.hook" . }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}-secrets }
subjects:
  - { kind: ServiceAccount, name: {{ .Release.Name }}-secrets, namespace: {{ .Release.Namespace }} }
---
apiVersion: batch/v1
kind: Job
{{ include "tenure.hook" . }}
spec:
  template:
    spec:
      {{- $own := dict "serviceAccountName" (printf "%s-secrets" .Release.Name) "restartPolicy" "OnFailure" }}
      {{- include "tenure.pod" (list . $own .Values.controller.pod) | nindent 6 }}
      initContainers:
        - name: generate
          {{- include "tenure.container" . | nindent 10 }}
          args: [server, secrets, /run/new]
          resources: {{ toJson .Values.controller.resources }}
          volumeMounts: [{ name: new, mountPath: /run/new }]
      containers:
        - name: store
          {{- include "tenure.container" . | nindent 10 }}
          command: [tenure-kubernetes, store-secret, {{ .Release.Name }}-secrets, /run/new]
          resources: {{ toJson .Values.controller.resources }}
          volumeMounts: [{ name: new, mountPath: /run/new, readOnly: true }]
      volumes:
        - { name: new, emptyDir: { medium: Memory } }
