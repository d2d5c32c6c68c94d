# Cluster on one machine: three nodes, two coordinators, an S3-compatible store, Prometheus and Grafana. Certificates, tokens and the gossip
# key are created at the first start.
#
#   docker compose -f deploy/compose/compose.yaml up --build --detach --wait
#
# All ports are published on 127.0.0.1 only. ../README.md explains how to send queries.

# Settings that all members share.
x-member: &member
  image: tidemark:0.7.0
  # node1 builds the image. No registry has it.
  pull_policy: never
  restart: on-failure
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Limit of open files. A coordinator needs up to 17,500 for connections.
  ulimits: { nofile: { soft: 65536, hard: 65536 } }
  depends_on:
    secrets: { condition: service_completed_successfully }
    store: { condition: service_healthy }

x-settings: &settings
  # File with the gossip key. It could contain the settings below as well.
  TIDEMARK_CONFIG: /secrets/cluster/key.toml
  TIDEMARK_SEEDS: node1:7100,node2:7100,node3:7100
  TIDEMARK_TLS: /secrets/tls
  TIDEMARK_TOKENS: /secrets/tokens/tokens

x-node-settings: &node-settings
  TIDEMARK_LISTEN: 0.0.0.0:7100
  TIDEMARK_STORE: s3://tidemark/history
  TIDEMARK_MEMORY_BUDGET: 1GiB
  TIDEMARK_CACHE_DISK: 1GiB
  TIDEMARK_DRAIN_TIMEOUT: 60s
  AWS_ENDPOINT_URL: http://store:9000
  AWS_ALLOW_HTTP: "true"
  AWS_REGION: us-east-1
  AWS_ACCESS_KEY_ID: &store-user tidemark
  # Only services of this file can reach the store. To change the password, set STORE_PASSWORD.
  AWS_SECRET_ACCESS_KEY: &store-password ${STORE_PASSWORD:-tidemark-on-this-machine}

# Calls the node with the admin's token, and verifies its certificate. Failures do not count during the start, when the node may still read
# its journal.
x-node-health: &node-health
  test: [CMD, tidemark, members, --node, "https://localhost:7100", --ca, /secrets/clients/ca.crt, --token-file, /secrets/clients/admin]
  interval: 5s
  timeout: 5s
  start_period: 1h
  retries: 6

# Sends a query.
x-coordinator-health: &coordinator-health
  test: [CMD, tidemark, query, --at, "https://localhost:8100", --ca, /secrets/clients/ca.crt, --token-file, /secrets/clients/query, --site, "*", --since, 5m]
  interval: 5s
  timeout: 5s
  start_period: 1h
  retries: 6

services:
  # Creates missing certificates, tokens and the gossip key, and exits.
  secrets:
    image: tidemark-secrets:0.7.0
    build: { context: ../.., dockerfile: deploy/Dockerfile, target: secrets }
    user: "0:0"
    network_mode: none
    entrypoint: [/bin/sh, -euc]
    command:
      - |
        make-secrets /secrets node1 node2 node3 coordinator1 coordinator2 localhost 127.0.0.1 \
          10.71.0.11 10.71.0.12 10.71.0.13 10.71.0.21 10.71.0.22
        chown -R 65532:65532 /secrets/tls /secrets/tokens /secrets/cluster
        # Prometheus and Grafana run as other users.
        chmod -R a+rX /secrets/clients
    volumes:
      - authority:/secrets/ca
      - tls:/secrets/tls
      - tokens:/secrets/tokens
      - clients:/secrets/clients
      - cluster:/secrets/cluster

  node1:
    <<: *member
    # Several builds of one tag would end at the same time, and can fail with "image already exists".
    build: { context: ../.., dockerfile: deploy/Dockerfile, target: tidemark }
    command: [node]
    environment: { <<: [*settings, *node-settings], TIDEMARK_ID: node1, TIDEMARK_ADVERTISE: "10.71.0.11:7100" }
    healthcheck: *node-health
    # Must exceed the drain timeout.
    stop_grace_period: 75s
    networks: { cluster: { ipv4_address: 10.71.0.11 } }
    ports: ["127.0.0.1:7101:7100"]
    volumes: [&tls "tls:/secrets/tls:ro", &tokens "tokens:/secrets/tokens:ro", &clients "clients:/secrets/clients:ro", &cluster "cluster:/secrets/cluster:ro", "data1:/var/lib/tidemark"]

  node2:
    <<: *member
    command: [node]
    environment: { <<: [*settings, *node-settings], TIDEMARK_ID: node2, TIDEMARK_ADVERTISE: "10.71.0.12:7100" }
    healthcheck: *node-health
    stop_grace_period: 75s
    networks: { cluster: { ipv4_address: 10.71.0.12 } }
    ports: ["127.0.0.1:7102:7100"]
    volumes: [*tls, *tokens, *clients, *cluster, "data2:/var/lib/tidemark"]

  node3:
    <<: *member
    command: [node]
    environment: { <<: [*settings, *node-settings], TIDEMARK_ID: node3, TIDEMARK_ADVERTISE: "10.71.0.13:7100" }
    healthcheck: *node-health
    stop_grace_period: 75s
    networks: { cluster: { ipv4_address: 10.71.0.13 } }
    ports: ["127.0.0.1:7103:7100"]
    volumes: [*tls, *tokens, *clients, *cluster, "data3:/var/lib/tidemark"]

  coordinator1:
    <<: *member
    command: [coordinator]
    environment: { <<: *settings, TIDEMARK_ID: coordinator1, TIDEMARK_HTTP: "0.0.0.0:8100", TIDEMARK_ADVERTISE: "10.71.0.21:8100" }
    healthcheck: *coordinator-health
    networks: { cluster: { ipv4_address: 10.71.0.21 } }
    ports: ["127.0.0.1:8100:8100"]
    volumes: [*tls, *tokens, *clients, *cluster]

  coordinator2:
    <<: *member
    command: [coordinator]
    environment: { <<: *settings, TIDEMARK_ID: coordinator2, TIDEMARK_HTTP: "0.0.0.0:8100", TIDEMARK_ADVERTISE: "10.71.0.22:8100" }
    healthcheck: *coordinator-health
    networks: { cluster: { ipv4_address: 10.71.0.22 } }
    ports: ["127.0.0.1:8101:8100"]
    volumes: [*tls, *tokens, *clients, *cluster]

  # Any store that supports create-if-absent (If-None-Match: *) works. A node tests this at its start.
  store:
    image: ${STORE_IMAGE:-chrislusf/seaweedfs:4.18}
    entrypoint: [/bin/sh, /etc/store/store.sh]
    environment: { AWS_ACCESS_KEY_ID: *store-user, AWS_SECRET_ACCESS_KEY: *store-password }
    restart: on-failure
    healthcheck:
      test: [CMD, /bin/sh, /etc/store/store.sh, ready]
      interval: 5s
      timeout: 5s
      retries: 24
    networks: { cluster: {} }
    volumes:
      - store:/data
      - ../kubernetes/overlays/development/store.sh:/etc/store/store.sh:ro

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: on-failure
    depends_on:
      secrets: { condition: service_completed_successfully }
    networks: { cluster: {} }
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../grafana/alerts.yml:/etc/prometheus/alerts.yml:ro
      - *clients
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.1.1
    restart: on-failure
    depends_on:
      secrets: { condition: service_completed_successfully }
    environment:
      GF_PLUGINS_PREINSTALL: yesoreyeram-infinity-datasource
      # To change the password, set GRAFANA_PASSWORD. Grafana is published on this machine only.
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:-tidemark}
    networks: { cluster: {} }
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana/datasources.yml:/etc/grafana/provisioning/datasources/tidemark.yml:ro
      - ../grafana/provisioning/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ../grafana/dashboards:/var/lib/grafana/dashboards/tidemark:ro
      - *clients
      - grafana:/var/lib/grafana

networks:
  # Members advertise their addresses, so these are fixed.
  cluster:
    ipam: { config: [{ subnet: 10.71.0.0/24 }] }

volumes:
  authority: {}
  tls: {}
  tokens: {}
  clients: {}
  cluster: {}
  data1: {}
  data2: {}
  data3: {}
  store: {}
  prometheus: {}
  grafana: {}
