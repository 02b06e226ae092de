# A cluster with TLS and tokens, from one template. Beside this file:
#
#   estorajed secret cluster.secret && sudo chown 65532 cluster.secret
#   docker compose up -d                     # three nodes form the cluster
#   docker compose up -d node4               # a further node joins it
#
# A node that has lost its volume takes its old place by itself. Its name and its address are its host name.
# Clients on this machine reach node1 at https://127.0.0.1:8001, or at NODE1_PORT, and the other nodes likewise.
x-node: &node
  image: ${IMAGE:-estorajed}
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  tmpfs: [/tmp] # for commands
  cap_drop: [ALL]
  secrets: [cluster]
  environment:
    ESTORAJED_INITIAL_CLUSTER: node1=https://node1:2380,node2=https://node2:2380,node3=https://node3:2380
    ESTORAJED_SECRET: /run/secrets/cluster
    ESTORAJED_AWAIT_RESTORE: ${AWAIT_RESTORE:-false}

services:
  node1: {<<: *node, hostname: node1, volumes: ["node1:/data"], ports: ["127.0.0.1:${NODE1_PORT:-8001}:8000"]}
  node2: {<<: *node, hostname: node2, volumes: ["node2:/data"], ports: ["127.0.0.1:${NODE2_PORT:-8002}:8000"]}
  node3: {<<: *node, hostname: node3, volumes: ["node3:/data"], ports: ["127.0.0.1:${NODE3_PORT:-8003}:8000"]}
  node4: {<<: *node, hostname: node4, volumes: ["node4:/data"], ports: ["127.0.0.1:${NODE4_PORT:-8004}:8000"], profiles: [fourth]}

volumes: {node1: {}, node2: {}, node3: {}, node4: {}}

secrets:
  cluster: {file: cluster.secret}
