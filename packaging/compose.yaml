# Three quorum nodes and three brokers: docker compose -f packaging/compose.yaml up -d
# Clients on this machine use localhost:9092, :9192 and :9292. Clients in the same network use b1:19092, b2:19092 and b3:19092.
name: skiff

x-node: &node
  image: ${SKIFF_IMAGE:-localhost/skiff:latest}
  restart: unless-stopped
  stop_grace_period: 1m
  healthcheck:
    test: [CMD, skiff, health]
    interval: 5s
    timeout: 5s
    start_period: 1m

x-cluster: &cluster
  KAFKA_CONTROLLER_QUORUM_VOTERS: 101@c1:9093,102@c2:9093,103@c3:9093
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2

services:
  c1:
    <<: *node
    hostname: c1
    volumes: ["c1:/var/lib/skiff"]
    environment:
      <<: *cluster
      KAFKA_PROCESS_ROLES: controller
      KAFKA_NODE_ID: 101
  c2:
    <<: *node
    hostname: c2
    volumes: ["c2:/var/lib/skiff"]
    environment:
      <<: *cluster
      KAFKA_PROCESS_ROLES: controller
      KAFKA_NODE_ID: 102
  c3:
    <<: *node
    hostname: c3
    volumes: ["c3:/var/lib/skiff"]
    environment:
      <<: *cluster
      KAFKA_PROCESS_ROLES: controller
      KAFKA_NODE_ID: 103
  b1:
    <<: *node
    hostname: b1
    depends_on: [c1, c2, c3]
    ports: ["127.0.0.1:${B1_PORT:-9092}:9092"]
    volumes: ["b1:/var/lib/skiff"]
    environment:
      <<: *cluster
      KAFKA_PROCESS_ROLES: broker
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://b1:19092,PLAINTEXT://127.0.0.1:${B1_PORT:-9092}
  b2:
    <<: *node
    hostname: b2
    depends_on: [c1, c2, c3]
    ports: ["127.0.0.1:${B2_PORT:-9192}:9092"]
    volumes: ["b2:/var/lib/skiff"]
    environment:
      <<: *cluster
      KAFKA_PROCESS_ROLES: broker
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://b2:19092,PLAINTEXT://127.0.0.1:${B2_PORT:-9192}
  b3:
    <<: *node
    hostname: b3
    depends_on: [c1, c2, c3]
    ports: ["127.0.0.1:${B3_PORT:-9292}:9092"]
    volumes: ["b3:/var/lib/skiff"]
    environment:
      <<: *cluster
      KAFKA_PROCESS_ROLES: broker
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://b3:19092,PLAINTEXT://127.0.0.1:${B3_PORT:-9292}

volumes:
  c1:
  c2:
  c3:
  b1:
  b2:
  b3:
