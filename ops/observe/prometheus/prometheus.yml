# Prometheus configuration for a Tenure platform. Replace the addresses of Alertmanager and of the control plane.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: ["alerts.yml"]
alerting:
  alertmanagers:
    - static_configs:
        - targets: ["127.0.0.1:9093"]
scrape_configs:
  - job_name: tenure
    scheme: https
    tls_config:
      ca_file: "ca.pem" # the output of tenure ca show
      server_name: metrics.tenure.internal # in the certificates of all processes
    sample_limit: 200000 # a shard has 100 to 200 series
    http_sd_configs:
      - url: "https://127.0.0.1:7400/v1/sd/prometheus"
        refresh_interval: 30s
        tls_config:
          ca_file: "ca.pem"
        authorization:
          type: Bearer # Prometheus 2.42 sends no type unless it is named
          credentials_file: "prometheus.token" # an API key of the platform with the role `metrics`
