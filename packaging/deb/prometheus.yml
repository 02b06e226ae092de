# A Prometheus configuration for nodes at fixed addresses. List your nodes below. Dashboards and alerts rely on the
# names of the jobs, and on 'instance' being the node's name, which other nodes report in the label 'peer'.
global:
  scrape_interval: 15s

rule_files: [/usr/share/estorajed/prometheus/rules.yml]

scrape_configs:
  - job_name: estorajed
    # Uncomment if the nodes have certificates.
    #scheme: https
    #tls_config: {ca_file: /etc/prometheus/estorajed-ca.crt}
    # Uncomment if the nodes have a token-file; 'estorajed token prometheus -metrics' makes the token.
    #authorization: {credentials_file: /etc/prometheus/estorajed.token}
    static_configs:
      - {targets: ["10.0.0.1:8000"], labels: {instance: node_1}}
      - {targets: ["10.0.0.2:8000"], labels: {instance: node_2}}
      - {targets: ["10.0.0.3:8000"], labels: {instance: node_3}}

  # Caddy serves metrics only if BALANCER_ADMIN is set. The two jobs belong together by their names: for a second
  # cluster, or beside another Caddy, use names such as estorajed-shop and caddy-shop.
  - job_name: caddy
    static_configs:
      - {targets: ["10.0.0.9:2019"], labels: {instance: caddy}}
