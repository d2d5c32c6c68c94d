# ClickHouse over the tables of the cluster in ../compose/compose.yaml. Paths are relative to that file.
#
#   docker compose -f deploy/compose/compose.yaml -f deploy/clickhouse/compose.yaml up --build --detach --wait
#
# README.md explains how to send queries.

services:
  # One node writes the tables for the cluster, and any of them may be the one.
  node1: &tables { environment: { TIDEMARK_TABLES: "rows,receipts,events" } }
  node2: *tables
  node3: *tables

  clickhouse:
    image: clickhouse/clickhouse-server:25.8
    restart: on-failure
    depends_on:
      store: { condition: service_healthy }
    environment:
      # It only reads. The key is that of the store in ../compose/compose.yaml.
      STORE_USER: tidemark
      STORE_PASSWORD: ${STORE_PASSWORD:-tidemark-on-this-machine}
      CLICKHOUSE_PASSWORD: ${CLICKHOUSE_PASSWORD:-tidemark}
    healthcheck:
      test: [CMD, clickhouse-client, --password, "${CLICKHOUSE_PASSWORD:-tidemark}", --query, "SELECT 1"]
      interval: 5s
      timeout: 5s
      retries: 24
    networks: { cluster: {} }
    ports: ["127.0.0.1:8123:8123"]
    volumes:
      - ../clickhouse/store.xml:/etc/clickhouse-server/config.d/store.xml:ro
      - ../clickhouse/tables.sql:/tidemark/tables.sql:ro
      - ../clickhouse/questions.sql:/tidemark/questions.sql:ro
      - clickhouse:/var/lib/clickhouse

volumes:
  clickhouse: {}
