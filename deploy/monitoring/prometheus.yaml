# An example Prometheus configuration. Start each daemon with --metrics-addr ADDRESS:9323,
# using an address that only your monitoring system can reach.
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: cluster
    scrape_interval: 15s
    static_configs:
      - targets: ["10.0.0.1:9323", "10.0.0.2:9323", "10.0.0.3:9323"]
