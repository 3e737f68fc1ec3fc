# Three replicas of an application, each with a sidecar, plus Prometheus. See docs/operations/containers.md for usage.
#
# sidecar-N and app-N share the network namespace of pod-N, and therefore localhost. Each can restart independently.

x-pod: &pod
  image: curlimages/curl:8.16.0
  command: [sleep, infinity]
  init: true
  restart: unless-stopped

x-sidecar: &sidecar
  image: ${SIDELOCK_IMAGE:-sidelock}
  depends_on:
    secret:
      condition: service_completed_successfully
  environment: &settings
    SIDELOCK_CLUSTER_NAME: web
    SIDELOCK_BOOTSTRAP_EXPECT: "3"
    SIDELOCK_INIT_PERMIT_FILE: /secret/init-permit # stands in for `sidelock init`, at the first start only
    SIDELOCK_JOIN: pod-1:5626,pod-2:5626,pod-3:5626
    SIDELOCK_ALLOW_HOST: pod-1,pod-2,pod-3 # Prometheus scrapes these names
    SIDELOCK_METRICS_NAMES: scheduler,nightly,uploads,volume,cleanup,daily,mail,mailer
    SIDELOCK_PEER_ADDR: 0.0.0.0:5626
    SIDELOCK_PEER_SECRET_FILE: /secret/peer.secret
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  stop_grace_period: 40s # --drain-timeout plus time to shut down

# Exits once its sidecar is ready. The application waits for this, because the first health check can take 30 s.
# It also empties the permit, so that sidecars that lose their volumes later do not create another cluster.
x-ready: &ready
  image: curlimages/curl:8.16.0
  user: "65534:65534" # owns the permit, and cannot read the secret
  volumes: [secret:/secret]
  command:
    - sh
    - -ec
    - |
      curl -fsS --noproxy '*' --max-time 3 --retry 120 --retry-delay 1 --retry-all-errors localhost:5627/readyz
      : >/secret/init-permit
  init: true

x-app: &app
  image: curlimages/curl:8.16.0
  command: [sh, /app.sh]
  init: true
  restart: unless-stopped

services:
  # Generates the peer secret and the permit to create the cluster, both only once.
  secret:
    image: curlimages/curl:8.16.0
    user: "0:0"
    network_mode: none
    volumes: [secret:/secret, ./compose/secret.sh:/secret.sh:ro]
    command: [sh, /secret.sh]

  pod-1: *pod
  pod-2: *pod
  pod-3: *pod

  sidecar-1:
    <<: *sidecar
    build: .. # only here, because concurrent builds of one tag can fail
    network_mode: service:pod-1
    environment: {<<: *settings, SIDELOCK_NODE: web-1}
    volumes: [secret:/secret:ro, data-1:/data]
  sidecar-2:
    <<: *sidecar
    pull_policy: never # sidecar-1 provides the image
    network_mode: service:pod-2
    environment: {<<: *settings, SIDELOCK_NODE: web-2}
    volumes: [secret:/secret:ro, data-2:/data]
  sidecar-3:
    <<: *sidecar
    pull_policy: never
    network_mode: service:pod-3
    environment: {<<: *settings, SIDELOCK_NODE: web-3}
    volumes: [secret:/secret:ro, data-3:/data]

  ready-1:
    <<: *ready
    network_mode: service:pod-1
    depends_on: {sidecar-1: {condition: service_started}}
  ready-2:
    <<: *ready
    network_mode: service:pod-2
    depends_on: {sidecar-2: {condition: service_started}}
  ready-3:
    <<: *ready
    network_mode: service:pod-3
    depends_on: {sidecar-3: {condition: service_started}}

  app-1:
    <<: *app
    network_mode: service:pod-1
    depends_on: {sidecar-1: {condition: service_started}, ready-1: {condition: service_completed_successfully}}
    environment: {NAME: web-1}
    volumes: [./compose/app.sh:/app.sh:ro]
  app-2:
    <<: *app
    network_mode: service:pod-2
    depends_on: {sidecar-2: {condition: service_started}, ready-2: {condition: service_completed_successfully}}
    environment: {NAME: web-2}
    volumes: [./compose/app.sh:/app.sh:ro]
  app-3:
    <<: *app
    network_mode: service:pod-3
    depends_on: {sidecar-3: {condition: service_started}, ready-3: {condition: service_completed_successfully}}
    environment: {NAME: web-3}
    volumes: [./compose/app.sh:/app.sh:ro]

  prometheus:
    image: prom/prometheus:v3.5.0
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    volumes: [./compose/prometheus.yaml:/etc/prometheus/prometheus.yml:ro, ./prometheus/sidelock.rules.yaml:/etc/prometheus/sidelock.rules.yaml:ro]

volumes:
  secret:
  data-1:
  data-2:
  data-3:
