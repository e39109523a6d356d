# Three nodes on one machine, for development: docker compose -f deploy/compose.yaml up --build --wait
# The manual is src/docs/compose.md.
name: weir

x-settings: &settings
  # Everybody who reaches a node may do everything, so the ports below are published on loopback only.
  WEIR_AUTH: "off"
  WEIR_NODES: weir-1:4436,weir-2:4436,weir-3:4436
  WEIR_PEER_LISTEN: 0.0.0.0:4436
  WEIR_DRAIN_TIMEOUT: 10s

x-node: &node
  # Built by weir-1, and in no registry.
  image: weir:0.2.0
  pull_policy: never
  restart: unless-stopped
  # WEIR_DRAIN_TIMEOUT, and time to transfer leadership and to flush.
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    # The image has neither a shell nor curl. Listing streams needs a leader in every group.
    test: [CMD, /usr/local/bin/weir, stream, list, --limit, "1", --url, "http://127.0.0.1:4437"]
    interval: 5s
    timeout: 5s
    start_period: 2m

services:
  weir-1:
    <<: *node
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    environment:
      <<: *settings
      WEIR_PEER_ADVERTISE: weir-1:4436
      WEIR_CLIENT_ADVERTISE: weir-1:4437
      WEIR_ADMIN_ADVERTISE: weir-1:4439
    ports: ["127.0.0.1:4437:4437", "127.0.0.1:4439:4439"]
    volumes: ["data-1:/var/lib/weir"]
  weir-2:
    <<: *node
    environment:
      <<: *settings
      WEIR_PEER_ADVERTISE: weir-2:4436
      WEIR_CLIENT_ADVERTISE: weir-2:4437
      WEIR_ADMIN_ADVERTISE: weir-2:4439
    ports: ["127.0.0.1:4447:4437", "127.0.0.1:4449:4439"]
    volumes: ["data-2:/var/lib/weir"]
  weir-3:
    <<: *node
    environment:
      <<: *settings
      WEIR_PEER_ADVERTISE: weir-3:4436
      WEIR_CLIENT_ADVERTISE: weir-3:4437
      WEIR_ADMIN_ADVERTISE: weir-3:4439
    ports: ["127.0.0.1:4457:4437", "127.0.0.1:4459:4439"]
    volumes: ["data-3:/var/lib/weir"]

volumes:
  data-1:
  data-2:
  data-3:
