# Three alternatives for discovering the sidecars; keep one. Each sidecar needs --ops-addr, usually on port 5627.
#
# The alerts and the dashboard require a separate job for each cluster, with "sidelock" in the job name. Two clusters in
# one job trigger the SidelockMultipleClusters alert, unless their cluster or namespace labels differ.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - sidelock.rules.yaml

scrape_configs:
  # A static list of targets.
  - job_name: sidelock
    static_configs:
      - targets: ["10.0.0.1:5627", "10.0.0.2:5627", "10.0.0.3:5627"]

  # Target files written by another program. Prometheus reloads them when they change:
  # [{"targets": ["10.0.0.1:5627", "10.0.0.2:5627"]}]
  - job_name: sidelock-files
    file_sd_configs:
      - files: ["sidelock.d/*.json"]

  # The pods from ../kubernetes, selected by the sidelock-cluster label. With the Prometheus operator, use the PodMonitor
  # instead.
  - job_name: sidelock-pods
    kubernetes_sd_configs:
      - role: pod
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_container_port_name, __meta_kubernetes_pod_label_sidelock_cluster]
        regex: (sidelock-)?ops;.+
        action: keep
      # Ignore terminated pods.
      - source_labels: [__meta_kubernetes_pod_phase]
        regex: Succeeded|Failed
        action: drop
      - source_labels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_label_sidelock_cluster]
        separator: /
        target_label: job
        replacement: sidelock-$1
      - source_labels: [__meta_kubernetes_namespace]
        target_label: namespace
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: instance
