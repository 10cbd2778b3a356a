# Three brokers on one machine, for development: docker compose up --detach --wait
#
# From the host: Kafka on localhost:9092-9094, ZooKeeper on 2181-2183, the console on 8080-8082.
# From other services: Kafka on barnabas-1:19092, ZooKeeper on barnabas-1:2181.
# ZooKeeper-based consumers use the first entry of BARNABAS_LISTENERS: put INTERNAL first if they run in containers.
x-broker: &broker
  build: .
  restart: unless-stopped
  stop_grace_period: 90s

x-environment: &environment
  BARNABAS_LISTENERS: HOST://:9092,INTERNAL://:19092
  BARNABAS_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INTERNAL:PLAINTEXT
  # For `docker compose exec barnabas-1 barnabas ...`: the HOST addresses do not work inside a container.
  BARNABAS_BOOTSTRAP_SERVER: 127.0.0.1:19092
  BARNABAS_ADMIN: 127.0.0.1:8080
  # A browser on the host is another host to the container. The ports below are published only on loopback.
  BARNABAS_CONSOLE_ANONYMOUS: "true"
  BARNABAS_CLUSTER_ID: barnabas-compose-00001
  BARNABAS_VOTERS: node-1@barnabas-1:7946,node-2@barnabas-2:7946,node-3@barnabas-3:7946
  # Set it before the first start (openssl rand -hex 16) to make the brokers authenticate each other.
  # Without it, the log and `barnabas cluster doctor` warn.
  BARNABAS_CLUSTER_SECRET: ${BARNABAS_CLUSTER_SECRET:-}
  # After losing a volume: BARNABAS_REPLACE=true docker compose up --detach --wait barnabas-3
  BARNABAS_REPLACE: ${BARNABAS_REPLACE:-false}
  # For commands that need a stopped broker: BARNABAS_MAINTENANCE=true docker compose up --detach barnabas-3
  BARNABAS_MAINTENANCE: ${BARNABAS_MAINTENANCE:-false}

services:
  barnabas-1:
    <<: *broker
    environment:
      <<: *environment
      BARNABAS_NODE_ID: "1"
      BARNABAS_DIRECTORY_ID: node-1
      BARNABAS_ADVERTISED_LISTENERS: HOST://localhost:9092,INTERNAL://barnabas-1:19092
      BARNABAS_CLUSTER_ADVERTISED_LISTENER: barnabas-1:7946
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:2181:2181", "127.0.0.1:8080:8080"]
    volumes: ["data-1:/var/lib/barnabas"]

  barnabas-2:
    <<: *broker
    environment:
      <<: *environment
      BARNABAS_NODE_ID: "2"
      BARNABAS_DIRECTORY_ID: node-2
      BARNABAS_ADVERTISED_LISTENERS: HOST://localhost:9093,INTERNAL://barnabas-2:19092
      BARNABAS_CLUSTER_ADVERTISED_LISTENER: barnabas-2:7946
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:2182:2181", "127.0.0.1:8081:8080"]
    volumes: ["data-2:/var/lib/barnabas"]

  barnabas-3:
    <<: *broker
    environment:
      <<: *environment
      BARNABAS_NODE_ID: "3"
      BARNABAS_DIRECTORY_ID: node-3
      BARNABAS_ADVERTISED_LISTENERS: HOST://localhost:9094,INTERNAL://barnabas-3:19092
      BARNABAS_CLUSTER_ADVERTISED_LISTENER: barnabas-3:7946
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:2183:2181", "127.0.0.1:8082:8080"]
    volumes: ["data-3:/var/lib/barnabas"]

volumes:
  data-1:
  data-2:
  data-3:
