{{- if .Values.monitoring.enabled }}
{{- $labels := merge (include "tenure.labels" . | fromYaml) .Values.monitoring.labels | toJson }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
spec:
  selector: { matchLabels: {{ include "tenure.component" (list . "pods") | fromYaml | toJson }} }
  endpoints:
    - port: metrics
      scheme: https
      interval: 15s
      authorization: { credentials: { name: {{ .Release.Name }}-metrics, key: token } }
      tlsConfig:
        ca: { configMap: { name: {{ .Release.Name }}-ca, key: ca.crt } }
        serverName: metrics.tenure.internal
      # The labels that the dashboards and the alerts use. The number of a log node need not be that of its pod.
      relabelings:
        - { targetLabel: job, replacement: tenure }
        - { targetLabel: component, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component] }
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name], regex: ".*-((?:data|snapshot)-[0-9]+)" }
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
spec: {{ .Files.Get "files/alerts.yml" | fromYaml | toJson }}
{{- end }}
