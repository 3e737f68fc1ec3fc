# A single lock service shared by any number of application replicas on one machine:
#
#     docker compose -f compose/scale.yaml up --build --scale app=3

services:
  # Generates the permit to create the cluster, only once. A single node does not use the peer secret.
  secret:
    image: curlimages/curl:8.16.0
    user: "0:0"
    network_mode: none
    volumes: [secret:/secret, ./secret.sh:/secret.sh:ro]
    command: [sh, /secret.sh]

  sidelock:
    image: ${SIDELOCK_IMAGE:-sidelock}
    build: ../..
    depends_on: {secret: {condition: service_completed_successfully}}
    environment:
      SIDELOCK_BOOTSTRAP_EXPECT: "1"
      SIDELOCK_INIT_PERMIT_FILE: /secret/init-permit # stands in for `sidelock init`, at the first start only
      SIDELOCK_API_ADDR: ":5625" # reachable only from this network unless you publish the port
      SIDELOCK_ALLOW_HOST: sidelock
      SIDELOCK_API_INSECURE_NO_AUTH: "true"
      SIDELOCK_API_INSECURE_NO_TLS: "true"
    volumes: [secret:/secret:ro, locks:/data]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
    stop_grace_period: 40s # --drain-timeout plus time to shut down

  # Exits once the node is ready. Its first health check can take 30 s, so the application waits for this instead.
  # It also empties the permit, so that a node that loses its volume later does not create another cluster.
  ready:
    image: curlimages/curl:8.16.0
    user: "65534:65534" # owns the permit
    volumes: [secret:/secret]
    command:
      - sh
      - -ec
      - |
        curl -fsS --noproxy '*' --max-time 3 --retry 120 --retry-delay 1 --retry-all-errors sidelock:5627/readyz
        : >/secret/init-permit
    depends_on: {sidelock: {condition: service_started}}
    init: true

  app:
    image: curlimages/curl:8.16.0
    command: [sh, /app.sh]
    environment: {SIDELOCK_SERVER: "http://sidelock:5625"}
    volumes: [./app.sh:/app.sh:ro]
    depends_on: {sidelock: {condition: service_started}, ready: {condition: service_completed_successfully}}
    init: true
    restart: unless-stopped

volumes:
  secret:
  locks:
