# A Prometheus configuration that asks the nodes for the members of their cluster. Dashboards and alerts rely on the
# names of the jobs, and on 'instance' being the node's name, which other nodes report in the label 'peer'.
global:
  scrape_interval: 15s

rule_files: [/usr/share/estorajed/prometheus/rules.yml]

scrape_configs:
  # If the nodes have certificates, uncomment each tls_config, and begin each url with https.
  # If they have a token-file, uncomment each authorization; 'estorajed token prometheus -metrics' makes the token.
  # Prometheus 2.42 needs 'type' for discovery.
  - job_name: estorajed
    #tls_config: &tls {ca_file: /etc/prometheus/estorajed-ca.crt}
    #authorization: &token {type: Bearer, credentials_file: /etc/prometheus/estorajed.token}

    # List a few of your nodes, so that one may be down. Each names all members, also those that are down or join later.
    http_sd_configs:
      - url: http://10.0.0.1:8000/_nodes_discovery?format=prometheus
        refresh_interval: 15s
        #tls_config: *tls
        #authorization: *token
      - url: http://10.0.0.2:8000/_nodes_discovery?format=prometheus
        refresh_interval: 15s
        #tls_config: *tls
        #authorization: *token
      - url: http://10.0.0.3:8000/_nodes_discovery?format=prometheus
        refresh_interval: 15s
        #tls_config: *tls
        #authorization: *token

  # Caddy serves metrics only if BALANCER_ADMIN is set. The two jobs belong together by their names: for a second
  # cluster, or beside another Caddy, use names such as estorajed-shop and caddy-shop.
  # Without Caddy, remove this job: it would page for a balancer that is down.
  - job_name: caddy
    static_configs:
      - {targets: ["10.0.0.9:2019"], labels: {instance: caddy}}
