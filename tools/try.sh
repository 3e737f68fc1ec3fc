#!/usr/bin/env bash
# Smoke-tests the release in dist/ as users would run it: the archive on this Debian host, the archive in a root
# directory that contains only busybox, and the image. Each must grant the first lock in the README. The ports differ
# from the README's because a cluster may already be running on this host.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../dist"
arch=$(dpkg --print-architecture)
archive=$(echo sidelock_*_linux_"$arch".tar.gz)
tmpdir=$(mktemp -d)
container=
cleanup() {
  local code=$?
  kill $(jobs -p) 2>/dev/null && wait
  [ -z "$container" ] || { docker logs "$container" && docker rm -fv "$container"; } >>"$tmpdir/log" 2>&1
  [ $code = 0 ] || { cat "$tmpdir/log"; echo "FAILED: $scenario. To retry, run: bash tools/try.sh"; } >&2
  rm -rf "$tmpdir"
}
trap cleanup EXIT

# acquire_lock acquires the first lock in the README.
acquire_lock() {
  echo "$scenario:"
  curl -s --fail --retry 60 --retry-delay 1 --retry-all-errors -d ttl=5m -d owner=web-0 localhost:15625/v1/locks/nightly
}
# stop_server fails if the process has already exited, which means that a different process served the request.
stop_server() { kill $! && wait $!; }

scenario="archive on Debian $(cat /etc/debian_version)"
tar -xzf "$archive" -C "$tmpdir"
"$tmpdir/${archive%.tar.gz}/sidelock" dev --base-port 15625 >"$tmpdir/log" 2>&1 &
acquire_lock
stop_server

scenario="archive in a busybox chroot"
mkdir "$tmpdir/root"
(
  cd "$tmpdir"
  download() { apt-get -qq -o APT::Sandbox::User=root download busybox-static; }
  download || { apt-get -qq update && download; }
  dpkg-deb -x busybox-static_*.deb .
  mv bin/busybox root/
) 2>"$tmpdir/log"
cp "$archive" "$tmpdir/root/sidelock.tar.gz"
[ "$(id -u)" = 0 ] && as_root=() || as_root=(unshare --map-root-user)
"${as_root[@]}" chroot "$tmpdir/root" /busybox sh -c '
  /busybox tar -xzf sidelock.tar.gz && cd sidelock_* &&
  exec ./sidelock serve --cluster-state new --api-addr 127.0.0.1:15625 --peer-addr 127.0.0.1:15626' >"$tmpdir/log" 2>&1 &
acquire_lock
stop_server

scenario="Docker image"
docker load -qi "${archive/_linux_/_docker_}" >"$tmpdir/log" 2>&1
container=$(docker run -d -p 127.0.0.1:15625-15645:5625-5645 sidelock dev 2>"$tmpdir/log")
acquire_lock
