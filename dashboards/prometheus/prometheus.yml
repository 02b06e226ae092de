# The Prometheus configuration for docker-compose.yml. It finds the containers by Docker's DNS. Elsewhere, start from
# packaging/deb/prometheus.yml, which asks the nodes for the members of their cluster.
#
# Dashboards and alerts rely on the job names. They also need the label 'instance' to be the node's name, so that it
# matches the label 'peer' in the metrics of other nodes.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [rules.yml]

scrape_configs:
  # Names that do not resolve do not become targets, so spare nodes can be listed here, as in Caddy's list.
  - job_name: estorajed
    dns_sd_configs:
      - names: [node1, node2, node3, node4, node5, alone]
        type: A
        port: 8000
        refresh_interval: 5s
    relabel_configs:
      - source_labels: [__meta_dns_name]
        target_label: instance

  - job_name: caddy
    dns_sd_configs:
      - names: [caddy]
        type: A
        port: 2019
        refresh_interval: 5s
    relabel_configs:
      - source_labels: [__meta_dns_name]
        target_label: instance
