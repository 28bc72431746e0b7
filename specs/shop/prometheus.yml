global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [/alerts.yml]

alerting:
  alertmanagers:
    - static_configs: [{targets: ["alertmanager:9093"]}]

scrape_configs:
  - job_name: shop
    http_sd_configs:
      - url: '{{env "SHOP_API"}}/prometheus/tasks'
        refresh_interval: 5s
        authorization: {type: Bearer, credentials_file: /run/secrets/api_token}
        tls_config: {ca_file: /run/secrets/api_ca}
    relabel_configs:
      - {source_labels: [__meta_dockerswarm_service_name], regex: "shop_.*", action: keep}
      - {source_labels: [__meta_dockerswarm_service_name], regex: "shop_(.*)", target_label: service}
      - {source_labels: [__meta_dockerswarm_node_hostname], target_label: node}
