{{- $labels := include "tenure.labels" . | fromYaml | toJson }}
# Clients of all clusters. Every data pod forwards them to the primary.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
  annotations: {{ toJson .Values.clients.serviceAnnotations }}
spec:
  type: {{ .Values.clients.serviceType }}
  selector: {{ include "tenure.component" (list . "data") | fromYaml | toJson }}
  ports:
    {{- range untilStep 20000 (add 20000 .Values.clients.ports | int) 1 }}
    - { name: redis-{{ . }}, port: {{ . }}, appProtocol: tcp }
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-control
  labels: {{ $labels }}
spec:
  selector: {{ include "tenure.component" (list . "control") | fromYaml | toJson }}
  ports:
    - { name: api, port: 7400, appProtocol: tcp }
    - { name: nodes, port: 7401, appProtocol: tcp }
---
# Names of all pods, and their ports for metrics.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-pods
  labels: {{ include "tenure.component" (list . "pods") | fromYaml | toJson }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - { name: metrics, port: 7402, targetPort: metrics }
{{- range untilStep 1 (add1 .Values.log.replicas | int) 1 }}
---
# A log pod may lead at any time, so it has an address that no cache of DNS can get wrong.
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-log-{{ . }}
  labels: {{ $labels }}
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-log-{{ . }} }
  ports:
    - { name: log, port: 7411, appProtocol: tcp }
{{- end }}
