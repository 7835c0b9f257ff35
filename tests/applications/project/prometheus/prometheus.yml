global:
  scrape_interval: 5s

scrape_configs:
  - job_name: node
    dns_sd_configs:
      - names: [tasks.node_exporter]
        type: A
        port: 9100
        refresh_interval: 5s
    relabel_configs:
      - target_label: release
        replacement: release-1
