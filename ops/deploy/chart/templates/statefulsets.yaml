{{- /* The four roles, with their ports for metrics. Pods are numbered from 1, like nodes. */}}
{{- range $role, $metrics := dict "control" 7402 "log" 7421 "data" 7431 "snapshot" 7403 }}
{{- $values := get $.Values $role }}
{{- $labels := include "tenure.component" (list $ $role) | fromYaml }}
{{- $isControl := eq $role "control" }}
{{- $postgres := and $isControl $.Values.control.postgres.secret }}
{{- $readsZone := and (has $role (list "log" "data")) $.Values.placement.zoneLabel }}
{{- $resources := deepCopy $values.resources }}
{{- if eq $role "snapshot" }}
{{- $_ := merge $resources (dict "limits" (pick ($.Values.data.resources.limits | default dict) "memory")) }}
{{- end }}
{{- $placement := dict "automountServiceAccountToken" false "serviceAccountName" $.Release.Name "terminationGracePeriodSeconds" 60 }}
{{- $_ := set $placement "dnsConfig" (dict "options" (list (dict "name" "ndots" "value" "3"))) }}
{{- $selector := dict "matchLabels" $labels }}
{{- if not $.Values.placement.shareNodes }}
{{- $apart := list (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector) }}
{{- $_ := set $placement "affinity" (dict "podAntiAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" $apart)) }}
{{- end }}
{{- with $.Values.placement.zoneLabel }}
{{- $spread := dict "topologyKey" . "maxSkew" 1 "whenUnsatisfiable" $.Values.placement.zoneSpread "labelSelector" $selector }}
{{- $_ := set $placement "topologySpreadConstraints" (list $spread) }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $.Release.Name }}-{{ $role }}
  labels: {{ toJson $labels }}
spec:
  replicas: {{ $values.replicas }}
  ordinals: { start: 1 }
  serviceName: {{ $.Release.Name }}-pods
  # No pod gets ready alone. Updates still go one by one.
  podManagementPolicy: Parallel
  selector: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ toJson $labels }}
      annotations: { kubectl.kubernetes.io/default-container: tenure }
    spec:
      {{- include "tenure.pod" (list $ $placement $values.pod) | nindent 6 }}
      {{- if $readsZone }}
      initContainers:
        - name: zone
          {{- include "tenure.container" $ | nindent 10 }}
          command: [tenure-kubernetes, zone, $(NODE_NAME), {{ quote $.Values.placement.zoneLabel }}, /run/zone/name]
          resources: {{ toJson $resources }}
          env:
            - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
          volumeMounts:
            - { name: zone, mountPath: /run/zone }
            - { name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
      {{- else if and $isControl (not $postgres) }}
      initContainers:
        - name: recover
          args: [server, recover, --if-lost]
          {{- include "tenure.server" (list $ $role $resources) | nindent 10 }}
      {{- end }}
      containers:
        - name: tenure
          args: [server, {{ $role }}]
          {{- include "tenure.server" (list $ $role $resources) | nindent 10 }}
          ports:
            - { name: metrics, containerPort: {{ $metrics }} }
          {{- /* The port opens once the node has joined, which may take any time. */}}
          startupProbe:
            httpGet: { scheme: HTTPS, port: metrics, path: /healthz }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe:
            httpGet: { scheme: HTTPS, port: metrics, path: /healthz }
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { scheme: HTTPS, port: {{ ternary 7400 "metrics" $isControl }}, path: /readyz }
            periodSeconds: 2
            timeoutSeconds: 3
            {{- if eq $role "data" }}
            initialDelaySeconds: {{ $.Values.dnsCacheSeconds }}
            {{- end }}
          {{- if or (eq $role "data") $postgres }}
          {{- /* Clients that are sent away must not come back here, so the Service has to forget the pod first. */}}
          lifecycle: { preStop: { sleep: { seconds: 5 } } }
          {{- end }}
      volumes:
        - name: secrets
          secret:
            secretName: {{ $.Release.Name }}-secrets
            defaultMode: 0440
            {{- if not $isControl }}
            items: [{ key: join.token, path: join.token }]
            {{- end }}
        {{- if and $isControl $.Values.clients.certificateSecret }}
        - { name: clients, secret: { secretName: {{ $.Values.clients.certificateSecret }}, defaultMode: 0440 } }
        {{- end }}
        {{- if and $isControl $.Values.control.certificateSecret }}
        - { name: api, secret: { secretName: {{ $.Values.control.certificateSecret }}, defaultMode: 0440 } }
        {{- end }}
        {{- if $postgres }}
        - { name: state, emptyDir: {} }
        {{- end }}
        {{- if $readsZone }}
        - { name: zone, emptyDir: {} }
        {{- /* Only the init container gets a token. */}}
        - name: kubernetes
          projected:
            sources:
              - serviceAccountToken: { path: token, expirationSeconds: 600 }
              - configMap: { name: kube-root-ca.crt, items: [{ key: ca.crt, path: ca.crt }] }
              - downwardAPI: { items: [{ path: namespace, fieldRef: { fieldPath: metadata.namespace } }] }
        {{- end }}
        {{- range $.Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  {{- if not $postgres }}
  volumeClaimTemplates:
    - metadata: { name: state }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ $values.storage }} } }
        {{- with $values.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
  {{- end }}
{{- if gt (int $values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $.Release.Name }}-{{ $role }}
  labels: {{ toJson $labels }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {{ toJson $selector }}
{{- end }}
{{- end }}

{{- /* Fields of a container that reads the configuration of a role. Takes the root, the role and its resources. */}}
{{- define "tenure.server" -}}
{{- $root := index . 0 }}{{ $role := index . 1 }}{{ $values := $root.Values }}
{{- $config := mergeOverwrite (include (printf "tenure.config.%s" $role) $root | fromYaml) (get $values $role).config -}}
{{ include "tenure.container" $root }}
resources: {{ index . 2 | toJson }}
env:
  - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
  - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
  - { name: POD_INDEX, valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } } }
  - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
  {{- if eq $role "control" }}
  {{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
  - { name: {{ . }}, valueFrom: { secretKeyRef: { name: {{ quote $values.snapshots.credentialsSecret }}, key: {{ . }} } } }
  {{- end }}
  {{- with $values.control.postgres }}{{ if .secret }}
  - { name: TENURE__DATABASE, valueFrom: { secretKeyRef: { name: {{ quote .secret }}, key: {{ quote .key }} } } }
  {{- end }}{{ end }}
  {{- end }}
  {{- include "tenure.variables" (list "TENURE" $config) | indent 2 }}
  {{- range $values.extraEnv }}
  - {{ toJson . }}
  {{- end }}
volumeMounts:
  - { name: state, mountPath: /var/lib/tenure }
  - { name: secrets, mountPath: /etc/tenure/{{ ternary "secrets" "join" (eq $role "control") }}, readOnly: true }
  {{- if and (eq $role "control") $values.clients.certificateSecret }}
  - { name: clients, mountPath: /etc/tenure/clients, readOnly: true }
  {{- end }}
  {{- if and (eq $role "control") $values.control.certificateSecret }}
  - { name: api, mountPath: /etc/tenure/api, readOnly: true }
  {{- end }}
  {{- if and (has $role (list "log" "data")) $values.placement.zoneLabel }}
  - { name: zone, mountPath: /run/zone, readOnly: true }
  {{- end }}
  {{- range $values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
