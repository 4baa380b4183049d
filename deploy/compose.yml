# Three nodes on one machine. DUET_ROOT_PASSWORD and DUET_CLUSTER_SECRET must be set:
#   docker compose --file deploy/compose.yml up --detach --wait

x-node: &node
  image: duet
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  restart: on-failure
  # Time to transfer leadership, complete requests in flight and flush the state.
  stop_grace_period: 90s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 262144

x-environment: &environment
  DUET_CLUSTER_SECRET: ${DUET_CLUSTER_SECRET:?set the secret that the nodes share}
  DUET_RPC: 0.0.0.0:9188
  # The nodes have no certificates. Their network and the published ports stay on this machine.
  DUET_WITHOUT_TLS: http,rpc
  DUET_PG_WITHOUT_TLS: "true"

services:
  duet1:
    <<: *node
    environment:
      <<: *environment
      DUET_ROOT_PASSWORD: ${DUET_ROOT_PASSWORD:?set the password of root}
      # The node does not bootstrap if another one belongs to a cluster. So if it loses its volume,
      # it does not create a second cluster.
      DUET_BOOTSTRAP: "true"
      DUET_JOIN: duet2:9188,duet3:9188
      DUET_ADVERTISE_HTTP: http://duet1:8080
      DUET_ADVERTISE_RPC: duet1:9188
    ports: ["127.0.0.1:8081:8080", "127.0.0.1:5433:5433"]
    volumes: ["data1:/var/lib/duet"]
  duet2:
    <<: *node
    environment:
      <<: *environment
      DUET_JOIN: duet1:9188,duet3:9188
      DUET_ADVERTISE_HTTP: http://duet2:8080
      DUET_ADVERTISE_RPC: duet2:9188
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:5434:5433"]
    volumes: ["data2:/var/lib/duet"]
  duet3:
    <<: *node
    environment:
      <<: *environment
      DUET_JOIN: duet1:9188,duet2:9188
      DUET_ADVERTISE_HTTP: http://duet3:8080
      DUET_ADVERTISE_RPC: duet3:9188
    ports: ["127.0.0.1:8083:8080", "127.0.0.1:5435:5433"]
    volumes: ["data3:/var/lib/duet"]

volumes:
  data1:
  data2:
  data3:
