# The cluster of compose.yaml with the schema registry Karapace on localhost:8081. See docs/use/schema-registry.md.
name: skiff
include: [compose.yaml]

services:
  registry:
    image: ghcr.io/aiven-open/karapace:6.2.0
    command: [python3, -m, karapace]
    restart: unless-stopped
    depends_on: [b1, b2, b3]
    ports: ["127.0.0.1:${REGISTRY_PORT:-8081}:8081"]
    environment:
      KARAPACE_KARAPACE_REGISTRY: "true"
      KARAPACE_BOOTSTRAP_URI: b1:19092,b2:19092,b3:19092
      KARAPACE_HOST: 0.0.0.0
      KARAPACE_PORT: 8081
      KARAPACE_ADVERTISED_HOSTNAME: registry
      # The health check of the image needs this, although it is the default.
      KARAPACE_ADVERTISED_PROTOCOL: http
      # The default is 1. Records cannot be decoded if their schema is lost.
      KARAPACE_REPLICATION_FACTOR: 3
      KARAPACE_LOG_LEVEL: INFO
