{{/* Labels of all objects. */}}
{{- define "tenure.labels" -}}
app.kubernetes.io/name: tenure
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* Labels of the pods of a component. Takes the root and the component. */}}
{{- define "tenure.component" -}}
{{ include "tenure.labels" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Domain of the Services of the release. */}}
{{- define "tenure.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Fields of every container. */}}
{{- define "tenure.container" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion | toString | replace "+" "_" }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* Fields of every pod, with those of the operator. Takes the root, further fields, and the operator's. */}}
{{- define "tenure.pod" -}}
{{- $user := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 "fsGroupChangePolicy" "OnRootMismatch" }}
{{- $pod := dict "enableServiceLinks" false "securityContext" (set $user "seccompProfile" (dict "type" "RuntimeDefault")) }}
{{- range (first .).Values.image.pullSecrets }}
{{- $_ := set $pod "imagePullSecrets" (append ($pod.imagePullSecrets | default list) (dict "name" .)) }}
{{- end }}
{{- range rest . }}{{ $_ := mergeOverwrite $pod (deepCopy .) }}{{ end }}
{{- toYaml $pod }}
{{- end }}

{{/* Variables for the keys of a configuration. Takes the beginning of their names, and the keys. */}}
{{- define "tenure.variables" -}}
{{- $prefix := first . }}
{{- range $key, $value := last . }}
{{- $name := printf "%s__%s" $prefix (upper $key) }}
{{- if kindIs "map" $value }}
{{- include "tenure.variables" (list $name $value) }}
{{- else if kindIs "slice" $value }}
- { name: {{ $name }}, value: {{ join "," $value | quote }} }
{{- else if not (or (kindIs "string" $value) (kindIs "invalid" $value)) }}
- { name: {{ $name }}, value: {{ toJson $value | quote }} }
{{- else if $value }}
- { name: {{ $name }}, value: {{ quote $value }} }
{{- end }}
{{- end }}
{{- end }}

{{/* Keys of the configuration of each role. The image has the others. */}}
{{- define "tenure.config.control" -}}
{{- $service := printf "%s-control" .Release.Name }}
{{- $bucket := .Values.snapshots.url | trimPrefix "s3://" | trimSuffix "/" | splitn "/" 2 }}
hosts: [{{ $service }}.{{ include "tenure.domain" . }}, {{ $service }}.{{ .Release.Namespace }}.svc, {{ $service }}, $(POD_IP)]
snapshots:
  bucket: {{ quote $bucket._0 }}
  prefix: {{ $bucket._1 | default "" | quote }}
  region: {{ quote .Values.snapshots.region }}
  endpoint: {{ quote .Values.snapshots.endpoint }}
clients:
  host: {{ .Values.clients.host | default (printf "%s.%s" .Release.Name (include "tenure.domain" .)) | quote }}
  ports: 20000-{{ add 19999 .Values.clients.ports }}
  domain: svc.{{ .Values.clusterDomain }}
  {{- if .Values.clients.certificateSecret }}
  certificate: { chain_file: /etc/tenure/clients/tls.crt, key_file: /etc/tenure/clients/tls.key }
  {{- end }}
{{- if .Values.control.certificateSecret }}
api_certificate: { chain_file: /etc/tenure/api/tls.crt, key_file: /etc/tenure/api/tls.key }
{{- end }}
{{- end }}

{{- define "tenure.config.log" -}}
address: $(POD_NAME).{{ include "tenure.domain" . }}:7411
{{ include "tenure.zone" . }}
# All that there can be, so that no pod restarts when one is added.
peers: [{{ range untilStep 1 6 1 }}"{{ $.Release.Name }}-log-{{ . }}.{{ include "tenure.domain" $ }}:7411", {{ end }}]
disk: { cap_bytes: "{{ .Values.log.storage | trimSuffix "Gi" | int64 | mul 768 1048576 }}" }
control: { addresses: {{ include "tenure.control" . }} }
{{- end }}

{{- define "tenure.config.data" -}}
node: $(POD_INDEX)
control:
  addresses:
    - {{ include "tenure.control" . }}
    {{- /* Each control plane needs the traffic of all data pods, for its charts. */}}
    {{- if gt (int .Values.control.replicas) 1 }}{{ range untilStep 1 (add1 .Values.control.replicas | int) 1 }}
    - "{{ $.Release.Name }}-control-{{ . }}.{{ $.Release.Name }}-pods.{{ include "tenure.domain" $ }}:7401"
    {{- end }}{{ end }}
  host: $(POD_NAME).{{ .Release.Name }}-pods.{{ include "tenure.domain" . }}
  {{ include "tenure.zone" . }}
{{- end }}

{{- define "tenure.config.snapshot" -}}
node: $(POD_INDEX)
# So that the limit of the pod decides.
memory_bytes: "17592186044416"
control: { addresses: {{ include "tenure.control" . }} }
{{- end }}

{{- define "tenure.control" -}}
"{{ .Release.Name }}-control.{{ include "tenure.domain" . }}:7401"
{{- end }}

{{- define "tenure.zone" -}}
zone: {{ if .Values.placement.zoneLabel }}{ from_file: /run/zone/name }{{ else }}$(NODE_NAME){{ end }}
{{- end }}
