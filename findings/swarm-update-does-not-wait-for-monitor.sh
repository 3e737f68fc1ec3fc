#!/usr/bin/env bash
# Topic: Container orchestration
# Docker Swarm 20.10: an update stops all replicas while the first new one is still being monitored.
#
# Expected by most people: with parallelism 1 and monitor 60s, Swarm watches each new task for a minute before it stops
# the next one. A version that fails in that time therefore costs one replica.
#
# Observed: the new version of a service exits 20 s after its start. Swarm pauses the update as promised, but it has
# stopped all three old replicas by then. With a delay of 30 s, it stops only one.
#
# Source: the updater in swarmkit (manager/orchestrator/update) continues as soon as a new task is running, which
# without a health check means that its process has started. The monitor period only decides whether a later exit
# counts as a failure of the update. Set a delay that is longer than a failing start takes, or add a health check.
#
# The script runs as root, and needs the Debian packages docker.io, busybox-static and iproute2. It starts its own
# engine in private namespaces.
set -euo pipefail

if [ $$ != 1 ]; then
  export cgroup=finding-swarm-$$
  trap 'find /sys/fs/cgroup -depth -type d -path "*/$cgroup*" -delete' EXIT
  unshare --net --mount --pid --kill-child --mount-proc bash "$0"
  exit
fi

mount -t tmpfs tmpfs /run
[ ! -d /etc/docker ] || mount -t tmpfs tmpfs /etc/docker
cd /run
unset "${!DOCKER_@}"
export DOCKER_CONFIG=/run/config DOCKER_HOST=unix:///run/docker.sock
ip link set lo up
dockerd --data-root /run/data --storage-driver vfs --exec-opt native.cgroupdriver=cgroupfs \
  --cgroup-parent "/$cgroup" &>dockerd.log &

# await runs a command until it succeeds, for up to two minutes.
await() {
  local deadline=$((SECONDS + 120))
  until "$@" &>/dev/null; do
    ((SECONDS < deadline)) || { echo "timed out waiting for $*" >&2 && exit 2; }
    sleep 1
  done
}
await docker info
docker swarm init --advertise-addr 127.0.0.1 >/dev/null
tar -C "$(dirname "$(command -v busybox)")" -c busybox | docker import - busybox:local >/dev/null

# old prints how many replicas of the service $1 run the old version.
old() { docker ps --no-trunc --filter "name=$1" --format '{{.Command}}' | grep -c 'sleep 1d' || true; }
started() { [ "$(old "$1")" = 3 ]; }
paused() { [ "$(docker service inspect --format '{{.UpdateStatus.State}}' "$1")" = paused ]; }

# survivors updates a service with the delay $1 to a failing version, and prints how many old replicas remain.
survivors() {
  local name=delay-$1
  docker service create --detach --no-resolve-image --name "$name" --replicas 3 --stop-signal KILL \
    --update-parallelism 1 --update-monitor 60s --update-failure-action pause --update-delay "$1" \
    busybox:local /busybox sleep 1d >/dev/null
  await started "$name"
  docker service update --detach --no-resolve-image --args "/busybox sh -c '/busybox sleep 20; exit 1'" "$name" \
    >/dev/null
  await paused "$name"
  old "$name"
}

echo "Docker $(docker version --format '{{.Server.Version}}')"
without=$(survivors 0s)
echo "old replicas left without a delay: $without of 3"
with=$(survivors 30s)
echo "old replicas left with a delay of 30 s: $with of 3"
if ((without != 0 || with != 2)); then
  echo "this has changed" >&2
  exit 1
fi
