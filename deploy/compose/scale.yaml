# A single lock service shared by any number of application replicas on one machine:
#
#     docker compose -f compose/scale.yaml up --build --scale app=3

services:
  sidelock:
    image: ${SIDELOCK_IMAGE:-sidelock}
    build: ../..
    environment:
      SIDELOCK_BOOTSTRAP_EXPECT: "1"
      SIDELOCK_API_ADDR: ":5625" # reachable only from this network unless you publish the port
      SIDELOCK_ALLOW_HOST: sidelock
      SIDELOCK_API_INSECURE_NO_AUTH: "true"
      SIDELOCK_API_INSECURE_NO_TLS: "true"
    volumes: [locks:/data]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
    stop_grace_period: 40s # --drain-timeout plus time to shut down

  app:
    image: curlimages/curl:8.16.0
    command: [sh, /app.sh]
    environment: {SIDELOCK_SERVER: "http://sidelock:5625"}
    volumes: [./app.sh:/app.sh:ro]
    depends_on: {sidelock: {condition: service_healthy}}
    init: true
    restart: unless-stopped

volumes:
  locks:
