global:
  scrape_interval: 15s
rule_files: ['/etc/prometheus/alerts/*.yml']
scrape_configs:
  - job_name: registry
    static_configs: [{ targets: ['registry:9100'] }]
    # The second registry exists only in the `ha` profile.
    dns_sd_configs: [{ names: [registry-2], type: A, port: 9100 }]
  - job_name: root-proxy
    static_configs: [{ targets: ['p1:9101', 'p2:9101', 'p3:9101'] }]
    # The replicas of `docker-compose up --scale root-proxy=N`.
    dns_sd_configs: [{ names: [root-proxy], type: A, port: 9101, refresh_interval: 10s }]
  - job_name: leaf-agent
    static_configs: [{ targets: ['berlin-a:9102', 'berlin-b:9102', 'tokyo-a:9102'] }]
