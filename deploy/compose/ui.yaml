# Exposes the web UI of sidecar-1 on this machine at http://localhost:5625/ui. See docs/operations/containers.md for
# usage. With Compose 1, build the image first: with two files, it may try to pull the image instead.
#
# Every container on the network of compose.yaml can then acquire and release locks through this sidecar.

services:
  pod-1:
    ports: ["127.0.0.1:${UI_PORT:-5625}:5625"]
  sidecar-1:
    environment:
      SIDELOCK_API_ADDR: 0.0.0.0:5625
      SIDELOCK_API_INSECURE_NO_AUTH: "true"
      SIDELOCK_API_INSECURE_NO_TLS: "true"
