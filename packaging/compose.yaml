# Three brokers on one machine; see docs/guides/deployment.md. From the root of the repository:
#
#   echo "LEAT_PEER_SECRET=$(openssl rand -hex 16)" > packaging/.env
#   docker compose -f packaging/compose.yaml up --build --wait
#
# On the host:           localhost:19092,localhost:19093,localhost:19094
# In other containers:   leat-1:9092,leat-2:9092,leat-3:9092
# Web console:           http://localhost:19644/ui/
# SQL:                   psql postgresql://localhost:19432/leat
#
# Clients do not authenticate, so ports are published on loopback only.
name: leat

x-broker: &broker
  # Each service builds the image under its own name; the builds share all layers.
  build:
    context: ..
    dockerfile: packaging/Dockerfile
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  # Imported files are copied here, and take memory.
  tmpfs: ["/tmp:size=1280m"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # The image has no shell, so the binary checks itself.
  healthcheck:
    test: [CMD, leat, broker, probe, --in-sync]
    interval: 5s
    timeout: 5s
    retries: 3
    start_period: 5m

x-environment: &environment
  LEAT_NODE_ID_FROM_HOSTNAME: "true"
  LEAT_LISTENERS: INSIDE://:9092,OUTSIDE://:9093
  LEAT_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
  LEAT_INTER_BROKER_LISTENER_NAME: INSIDE
  LEAT_PEER_LISTEN: 0.0.0.0:9192
  LEAT_POSTGRES_LISTEN: 0.0.0.0:9432
  LEAT_CLUSTER: leat-1:9192,leat-2:9192,leat-3:9192
  LEAT_PEER_SECRET: ${LEAT_PEER_SECRET:?set it to a random string, for example in packaging/.env}
  LEAT_DEFAULT_REPLICATION_FACTOR: "3"
  # Keeps web pages from reaching the HTTP port through DNS rebinding. localhost is always allowed.
  LEAT_HTTP_ALLOWED_HOSTS: leat-1,leat-2,leat-3

services:
  leat-1:
    <<: *broker
    hostname: leat-1
    environment:
      <<: *environment
      LEAT_ADVERTISED_LISTENERS: INSIDE://leat-1:9092,OUTSIDE://127.0.0.1:19092
    ports: ["127.0.0.1:19092:9093", "127.0.0.1:19644:9644", "127.0.0.1:19432:9432"]
    volumes: ["data-1:/var/lib/leat"]

  leat-2:
    <<: *broker
    hostname: leat-2
    environment:
      <<: *environment
      LEAT_ADVERTISED_LISTENERS: INSIDE://leat-2:9092,OUTSIDE://127.0.0.1:19093
    ports: ["127.0.0.1:19093:9093", "127.0.0.1:19645:9644", "127.0.0.1:19433:9432"]
    volumes: ["data-2:/var/lib/leat"]

  leat-3:
    <<: *broker
    hostname: leat-3
    environment:
      <<: *environment
      LEAT_ADVERTISED_LISTENERS: INSIDE://leat-3:9092,OUTSIDE://127.0.0.1:19094
    ports: ["127.0.0.1:19094:9093", "127.0.0.1:19646:9644", "127.0.0.1:19434:9432"]
    volumes: ["data-3:/var/lib/leat"]

volumes:
  data-1:
  data-2:
  data-3:
