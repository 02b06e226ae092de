# Three nodes behind Caddy, with Prometheus, Grafana and Jaeger watching. 'make start' builds the nodes' image, starts
# all services and prints their URLs. After that, use 'docker compose' or 'docker-compose' as usual.
#
#   docker compose kill node2                   # two nodes keep serving; 'docker compose start node2' restarts node2
#   docker compose --profile load up -d         # add traffic, so that the dashboards show activity
#   docker compose --profile fourth up -d       # a fourth node joins the others, and gets its share of the keys
#   docker compose up -d alone                  # after 'make stop': a single node on the same port, with its own data
#
# If a port is taken, set STORE_PORT=8001, and likewise GRAFANA_PORT, PROMETHEUS_PORT and JAEGER_PORT. These variables
# can also be set in a .env file.
# To use another node image, run 'make start IMAGE=name:tag'. Without make, set the variable in the environment:
# IMAGE=name:tag docker compose up -d.
x-service: &service
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging: {driver: local} # unlike the default driver, this one limits the size of the logs

# Docker passes its own proxy settings to containers. Clear them: these services reach each other directly.
x-direct: &direct
  HTTP_PROXY: ""
  http_proxy: ""

x-node: &node
  <<: *service
  image: ${IMAGE:-estorajed}
  stop_grace_period: 30s
  tmpfs: [/tmp] # for commands
  environment: &node-environment
    <<: *direct
    ESTORAJED_INITIAL_CLUSTER: node1=http://node1:2380,node2=http://node2:2380,node3=http://node3:2380
    ESTORAJED_OTLP_ENDPOINT: http://jaeger:4318 # Caddy decides which requests are traced

services:
  # A node uses its host name as its name. The host name must match the service name, because Prometheus labels the
  # node's metrics with the service name.
  node1: {<<: *node, hostname: node1, volumes: ["node1:/data"]}
  node2: {<<: *node, hostname: node2, volumes: ["node2:/data"]}
  node3: {<<: *node, hostname: node3, volumes: ["node3:/data"]}

  # node4 joins the cluster that the other three have formed.
  node4:
    <<: *node
    profiles: [fourth]
    hostname: node4
    environment:
      <<: *node-environment
      ESTORAJED_ADD: "true"
      ESTORAJED_INITIAL_CLUSTER: node1=http://node1:2380,node2=http://node2:2380,node3=http://node3:2380,node4=http://node4:2380
    volumes: ["node4:/data"]

  caddy:
    <<: *service
    image: caddy:2.11.9
    user: "65532:65532"
    cap_add: [NET_BIND_SERVICE] # the binary does not start without this capability
    ports: ["127.0.0.1:${STORE_PORT:-8000}:8000"]
    networks: {default: {aliases: [store]}}
    dns_search: . # no search domains: the name of an absent node, such as node5, must not resolve to an outside host
    stop_grace_period: 35s
    environment:
      <<: *direct
      # node4 and node5 are spare entries: health checks exclude nodes that do not exist.
      BALANCER_NODES: node1:8000 node2:8000 node3:8000 node4:8000 node5:8000
      BALANCER_PORT: "8000"
      BALANCER_LOG: WARN
      BALANCER_UI: "on" # the port is published on loopback only
      BALANCER_ADMIN: 0.0.0.0:2019 # for Prometheus; never publish this port
      BALANCER_TRACING: "on"
      XDG_CONFIG_HOME: /tmp # the image's own folders belong to root
      XDG_DATA_HOME: /tmp
      OTEL_SERVICE_NAME: caddy
      OTEL_EXPORTER_OTLP_ENDPOINT: http://jaeger:4318
    volumes: ["./packaging/Caddyfile:/etc/caddy/Caddyfile:ro"]
    tmpfs: [/tmp]
    depends_on: [node1, node2, node3]
    healthcheck: {test: [CMD, wget, -q, --spider, "http://127.0.0.1:8000/_health"], interval: 5s, timeout: 3s, retries: 5}

  prometheus:
    <<: *service
    image: prom/prometheus:v3.16.0
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    dns_search: .
    environment: *direct
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.size=2GB
      - --enable-feature=exemplar-storage
      - --web.external-url=http://localhost:${PROMETHEUS_PORT:-9090}/
    volumes: ["./dashboards/prometheus:/etc/prometheus:ro", "prometheus:/prometheus"]
    healthcheck: {test: [CMD, promtool, check, healthy, "--url=http://localhost:9090"], interval: 5s, timeout: 3s, retries: 5}

  jaeger:
    <<: *service
    image: jaegertracing/jaeger:2.12.0
    ports: ["127.0.0.1:${JAEGER_PORT:-16686}:16686"]
    environment: *direct
    # Traces are kept in memory. At this limit they take about 200 MB.
    command: ["--set=extensions.jaeger_storage.backends.some_storage.memory.max_traces=20000"]
    tmpfs: [/tmp]
    healthcheck: {test: [CMD, wget, -q, --spider, "http://127.0.0.1:13133/status"], interval: 5s, timeout: 3s, retries: 5}

  grafana:
    <<: *service
    image: grafana/grafana:13.3.1
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
    environment:
      <<: *direct
      GF_SERVER_ROOT_URL: http://localhost:${GRAFANA_PORT:-3000}/
      # Anyone who can reach the port may view dashboards and run queries. There are no accounts.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Editor
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/overview.json
      # By default Grafana updates its Prometheus and Jaeger plugins. It would unload them, and then fail to write the
      # new ones to the read-only file system.
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
      GF_PLUGINS_PREINSTALL_AUTO_UPDATE: "false"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_NEWS_NEWS_FEED_ENABLED: "false"
    volumes:
      - ./dashboards/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./dashboards/grafana:/etc/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    tmpfs: [/tmp]
    depends_on: [prometheus, jaeger]
    healthcheck: {test: [CMD, wget, -q, --spider, "http://127.0.0.1:3000/api/health"], interval: 5s, timeout: 3s, retries: 20}

  # Reads, writes and deletes keys with the prefix load/. The host 'store' is Caddy or the standalone node.
  load:
    <<: *service
    image: ${IMAGE:-estorajed}
    profiles: [load]
    command: [load]
    tmpfs: [/data] # otherwise each start would leave an anonymous volume behind
    environment: {<<: *direct, ESTORAJED_HOST: store, ESTORAJED_TOKEN: "${ESTORAJED_TOKEN:-}"}
    healthcheck: {disable: true}

  alone:
    <<: *node
    profiles: [alone]
    hostname: alone
    ports: ["127.0.0.1:${STORE_PORT:-8000}:8000"]
    networks: {default: {aliases: [store]}}
    environment: {<<: *direct, ESTORAJED_OTLP_ENDPOINT: "http://jaeger:4318", ESTORAJED_TRACE_SAMPLE: "1"}
    volumes: ["alone:/data"]
    depends_on: [prometheus, grafana, jaeger]

volumes: {node1: {}, node2: {}, node3: {}, node4: {}, alone: {}, prometheus: {}, grafana: {}}
