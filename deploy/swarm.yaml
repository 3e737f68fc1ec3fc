# Three voters in Docker Swarm, one on each machine with the label sidelock=voter. Applications join the network
# "sidelock" and call https://sidelock:5625 with an API key. See docs/operations/containers.md for the secrets.
#
#     docker stack deploy --with-registry-auth -c swarm.yaml locks
#     docker exec $(docker ps -qf name=locks_sidelock) sidelock init   # only once, on a voter's machine

version: "3.8"

services:
  sidelock:
    image: sidelock:1.0.0
    hostname: "sidelock-{{.Node.Hostname}}"
    healthcheck: {disable: true} # Swarm publishes only healthy tasks in DNS, so the nodes would never find each other
    environment:
      SIDELOCK_BOOTSTRAP_EXPECT: "3"
      SIDELOCK_CLUSTER_NAME: locks
      SIDELOCK_JOIN: dns:tasks.sidelock:5626
      SIDELOCK_PEER_ADDR: ":5626"
      SIDELOCK_PEER_ADVERTISE: "sidelock-{{.Node.Hostname}}" # a task's default route is not on the overlay network
      SIDELOCK_PEER_SECRET_FILE: /run/secrets/peer
      SIDELOCK_API_ADDR: ":5625"
      SIDELOCK_API_AUTH_FILE: /run/secrets/keys
      SIDELOCK_API_TLS_CERT: /run/secrets/tls-cert
      SIDELOCK_API_TLS_KEY: /run/secrets/tls-key
      SIDELOCK_ALLOW_HOST: sidelock
      SIDELOCK_DRAIN_TIMEOUT: 0s # clients continue on another node
    secrets:
      - {source: peer, uid: "65532", mode: 0400}
      - {source: keys, uid: "65532", mode: 0400}
      - {source: tls-cert, uid: "65532", mode: 0400}
      - {source: tls-key, uid: "65532", mode: 0400}
    networks: [sidelock]
    volumes: [data:/data]
    read_only: true
    cap_drop: [ALL]
    stop_grace_period: 40s
    deploy:
      # The tasks of a global service never move, so each one keeps its local volume. One service per machine would
      # do that too, but Swarm updates separate services at the same time.
      mode: global
      placement: {constraints: [node.labels.sidelock == voter]}
      endpoint_mode: dnsrr
      # Without a health check, only the delay keeps Swarm from stopping the next voter after a failed start.
      update_config: {parallelism: 1, order: stop-first, delay: 15s, monitor: 15s, failure_action: rollback}
      rollback_config: {parallelism: 1, order: stop-first, delay: 15s}

networks:
  sidelock: {name: sidelock, attachable: true}

secrets:
  peer: {external: true, name: sidelock-peer-1}
  keys: {external: true, name: sidelock-keys-1}
  tls-cert: {external: true, name: sidelock-tls-cert-1}
  tls-key: {external: true, name: sidelock-tls-key-1}

volumes:
  data:
