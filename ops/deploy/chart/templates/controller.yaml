{{- if .Values.controller.enabled }}
{{- $name := printf "%s-controller" .Release.Name }}
{{- $labels := include "tenure.component" (list . "controller") | fromYaml | toJson }}
{{- $domain := include "tenure.domain" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  # Two do no harm while one replaces the other: each writes only what has not changed since it was read.
  replicas: 1
  selector: { matchLabels: {{ $labels }} }
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      {{- $lost := dict "key" "node.kubernetes.io/unreachable" "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 30 }}
      {{- include "tenure.pod" (list . (dict "serviceAccountName" $name "tolerations" (list $lost)) .Values.controller.pod) | nindent 6 }}
      containers:
        - name: controller
          {{- include "tenure.container" . | nindent 10 }}
          command:
            - tenure-kubernetes
            - controller
            - --api={{ .Release.Name }}-control.{{ $domain }}:7400
            - --nodes={{ .Release.Name }}-control.{{ $domain }}:7401
            - --authority=/etc/tenure/secrets/nodes-ca.pem
            - --token-file=/etc/tenure/secrets/controller.token
            - --service={{ .Release.Name }}.{{ $domain }}
            - --ca-config-map={{ .Release.Name }}-ca
            - --metrics-secret={{ .Release.Name }}-metrics
            {{- if not .Values.clients.certificateSecret }}
            - --domain=svc.{{ .Values.clusterDomain }}
            {{- end }}
          resources: {{ toJson .Values.controller.resources }}
          volumeMounts: [{ name: secrets, mountPath: /etc/tenure/secrets, readOnly: true }]
      volumes:
        - name: secrets
          secret:
            secretName: {{ .Release.Name }}-secrets
            defaultMode: 0440
            items: [{ key: nodes-ca.pem, path: nodes-ca.pem }, { key: controller.token, path: controller.token }]
---
# The controller adds ca.crt.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-ca
  labels: {{ $labels }}
---
# The controller adds the token for Prometheus.
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-metrics
  labels: {{ $labels }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tenure-controller
  labels: {{ $labels }}
rules:
  - { apiGroups: [tenure.dev], resources: [tenureclusters], verbs: [get, list, watch, patch] }
  - { apiGroups: [tenure.dev], resources: [tenureclusters/status], verbs: [patch] }
  - { apiGroups: [tenure.dev], resources: [tenureclusters/finalizers], verbs: [update] }
  - { apiGroups: [""], resources: [configmaps], resourceNames: [{{ .Release.Name }}-ca], verbs: [patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
rules:
  - { apiGroups: [""], resources: [secrets], resourceNames: [{{ .Release.Name }}-metrics], verbs: [patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: tenure-controller
  labels: {{ $labels }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: tenure-controller }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tenure-controller-objects
  labels: {{ $labels }}
rules:
  - { apiGroups: [""], resources: [secrets, services], verbs: [get, create, update] }
{{- range .Values.controller.namespaces | default (list "") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ if . }}RoleBinding{{ else }}ClusterRoleBinding{{ end }}
metadata:
  name: tenure-controller-objects
  {{- with . }}
  namespace: {{ . }}
  {{- end }}
  labels: {{ $labels }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: tenure-controller-objects }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ $.Release.Namespace }} }
{{- end }}
{{- range $role, $verbs := dict "view" (list "get" "list" "watch") "edit" (list "create" "update" "patch" "delete" "deletecollection") }}
---
# Extends the role {{ $role }} of Kubernetes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tenure-{{ $role }}
  labels: { rbac.authorization.k8s.io/aggregate-to-{{ $role }}: "true" }
rules:
  - { apiGroups: [tenure.dev], resources: [tenureclusters], verbs: {{ toJson $verbs }} }
{{- end }}
{{- end }}
