global:
  scrape_interval: 5s
  scrape_timeout: 4s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: flotilla
    static_configs:
      - targets: ["node-1:4000", "node-2:4000", "node-3:4000"]
