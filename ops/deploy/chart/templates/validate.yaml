{{- /* Refuses values that can't work. Helm renders from Z to A, so this comes before the files that would trip over them. */}}
{{- define "tenure.known" }}
{{- $path := index . 0 }}{{ $known := index . 2 }}
{{- range $key, $value := index . 1 }}
{{- if not (hasKey $known $key) }}
{{- fail (printf "%s%s is not a value of this chart. Use one of: %s" $path $key (keys $known | sortAlpha | join ", ")) }}
{{- else if and (has (kindOf (get $known $key)) (list "map" "slice" "bool")) (ne (kindOf $value) (kindOf (get $known $key))) }}
{{- fail (printf "%s%s must be a %s" $path $key (kindOf (get $known $key) | replace "slice" "list, such as {a,b} with --set")) }}
{{- else if and (eq $key "resources") (omit $value "requests" "limits" "claims") }}
{{- fail (printf "%sresources can have requests and limits" $path) }}
{{- else if and (eq $key "replicas") (lt (int $value) 1) }}
{{- fail (printf "%sreplicas must be at least 1" $path) }}
{{- else if and (kindIs "map" $value) (kindIs "map" (get $known $key)) (get $known $key) (ne $key "resources") }}
{{- include "tenure.known" (list (printf "%s%s." $path $key) $value (get $known $key)) }}
{{- end }}
{{- end }}
{{- end }}
{{- include "tenure.known" (list "" (omit .Values "global") (.Files.Get "files/defaults.yaml" | fromYaml)) }}

{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" .Release.Name) }}
{{- fail "the name of the release must have up to 40 lowercase letters, digits and hyphens, and begin with a letter" }}
{{- end }}
{{- if not (regexMatch "^(https?://.+)?$" .Values.snapshots.endpoint) }}
{{- fail "snapshots.endpoint must be a URL, such as https://s3.example.com" }}
{{- end }}
{{- if not (regexMatch "^[A-Za-z0-9.-]*$" .Values.clients.host) }}
{{- fail "clients.host must be a name or an address, without a port" }}
{{- end }}
{{- if not (regexMatch "^s3://[^/]+" .Values.snapshots.url) }}
{{- fail "snapshots.url must name a bucket: --set snapshots.url=s3://BUCKET/PREFIX" }}
{{- end }}
{{- if not .Values.snapshots.credentialsSecret }}
{{- fail "snapshots.credentialsSecret must name a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY" }}
{{- end }}
{{- if and (gt (int .Values.control.replicas) 1) (not .Values.control.postgres.secret) }}
{{- fail "several control planes need PostgreSQL: set control.postgres.secret, or control.replicas=1" }}
{{- end }}
{{- if not (has (int .Values.log.replicas) (list 1 3 5)) }}
{{- fail "log.replicas must be 3 or 5, or 1 for a trial" }}
{{- end }}
{{- if not (regexMatch "^([2-9]|[1-9][0-9]+)Gi$" (toString .Values.log.storage)) }}
{{- fail "log.storage must be a whole number of Gi, and at least 2Gi" }}
{{- end }}
{{- if not (regexMatch "^[0-9.]+[MGT]i?$" (get (.Values.data.resources.limits | default dict) "memory" | toString)) }}
{{- fail "data.resources.limits.memory must be a size such as 8Gi: without it, a data node offers the memory of its whole machine" }}
{{- end }}
{{- if or (lt (int .Values.clients.ports) 1) (gt (int .Values.clients.ports) 10000) }}
{{- fail "clients.ports must be from 1 to 10000" }}
{{- end }}
{{- if and .Values.clients.certificateSecret (not .Values.clients.host) }}
{{- fail "clients.certificateSecret needs clients.host: the name in the certificate" }}
{{- end }}
{{- if and .Values.monitoring.enabled (not .Values.controller.enabled) }}
{{- fail "monitoring needs the controller, which publishes the CA that Prometheus has to trust" }}
{{- end }}
{{- with lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "state-%s-log-%d" .Release.Name (add1 .Values.log.replicas)) }}
{{- fail (printf "log.replicas is too low: %s may belong to a voter. First remove their voters and claims: see operate/pods.md in the book" .metadata.name) }}
{{- end }}
{{- with and .Values.controller.enabled (lookup "rbac.authorization.k8s.io/v1" "ClusterRoleBinding" "" "tenure-controller") }}
{{- $owner := first .subjects }}
{{- if or (ne $owner.namespace $.Release.Namespace) (ne $owner.name (printf "%s-controller" $.Release.Name)) }}
{{- fail (printf "a release in the namespace %s has the controller, and only one can: set controller.enabled=false" $owner.namespace) }}
{{- end }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-control" .Release.Name) }}
{{- if not (lookup "v1" "Secret" $.Release.Namespace (printf "%s-secrets" $.Release.Name)) }}
{{- fail (printf "the Secret %s-secrets is gone, and no pod can start without it: apply your copy first" $.Release.Name) }}
{{- end }}
{{- if ne (empty .spec.template.spec.initContainers) (not (empty $.Values.control.postgres.secret)) }}
{{- fail "control.postgres.secret can't be added or removed later: the other database would lack all clusters" }}
{{- end }}
{{- end }}
