#!/usr/bin/env bash
# Smoke-tests the release in dist/ as users would run it: the archive on this Debian host, the archive in a root
# directory that contains only busybox, and the image. Each must grant the first lock in the README. The ports differ
# from the README's because a cluster may already be running on this host.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../dist"
arch=$(dpkg --print-architecture)
archive=$(echo sidelock_*_linux_"$arch".tar.gz)
scratch=$(mktemp -d)
container=
finish() {
  local code=$?
  kill $(jobs -p) 2>/dev/null && wait
  [ -z "$container" ] || { docker logs "$container" && docker rm -fv "$container"; } >>"$scratch/log" 2>&1
  [ $code = 0 ] || { cat "$scratch/log"; echo "FAILED: $trial. To try again: bash tools/try.sh"; } >&2
  rm -rf "$scratch"
}
trap finish EXIT

# grant acquires the first lock in the README.
grant() {
  echo "$trial:"
  curl -s --fail --retry 60 --retry-delay 1 --retry-all-errors -d ttl=5m -d owner=web-0 localhost:15625/v1/locks/nightly
}
# stop fails if the process has already exited, which means that a different process served the request.
stop() { kill $! && wait $!; }

trial="the archive, on Debian $(cat /etc/debian_version)"
tar -xzf "$archive" -C "$scratch"
"$scratch/${archive%.tar.gz}/sidelock" dev --base-port 15625 >"$scratch/log" 2>&1 &
grant
stop

trial="the archive, with only busybox"
mkdir "$scratch/root"
(
  cd "$scratch"
  get() { apt-get -qq -o APT::Sandbox::User=root download busybox-static; }
  get || { apt-get -qq update && get; }
  dpkg-deb -x busybox-static_*.deb .
  mv bin/busybox root/
) 2>"$scratch/log"
cp "$archive" "$scratch/root/sidelock.tar.gz"
[ "$(id -u)" = 0 ] && as=() || as=(unshare --map-root-user)
"${as[@]}" chroot "$scratch/root" /busybox sh -c '
  /busybox tar -xzf sidelock.tar.gz && cd sidelock_* &&
  exec ./sidelock serve --cluster-size 1 --api-addr 127.0.0.1:15625 --peer-addr 127.0.0.1:15626' >"$scratch/log" 2>&1 &
grant
stop

trial="the image, in Docker"
docker load -qi "${archive/_linux_/_docker_}" >"$scratch/log" 2>&1
container=$(docker run -d -p 127.0.0.1:15625-15645:5625-5645 sidelock dev 2>"$scratch/log")
grant
