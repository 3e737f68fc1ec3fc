#!/usr/bin/env bash
# Topic: Proxies and load balancers
# nginx 1.22: for ten seconds after a failover, nginx sends no request to the new leader.
#
# Expected by most people: followers answer 503, and "proxy_next_upstream error timeout http_503"
# sends a request to one server after another until the leader answers. So nginx finds a new leader
# with the first request.
#
# Observed: that works until another server becomes the leader. It is ready at once, but nginx
# answers all requests with 502 for about ten seconds.
#
# Source: a 503 that proxy_next_upstream names also counts as a failure of the server. After one
# failure (max_fails), ngx_http_upstream_get_peer in ngx_http_upstream_round_robin.c leaves out the
# server for ten seconds (fail_timeout). That is the state of all followers, and one of them becomes
# the leader. Write max_fails=0 behind each server.
#
# The script needs Debian's packages nginx and curl.
set -euo pipefail

dir=$(mktemp -d)
chmod +x "$dir" # the worker of nginx has another user
cd "$dir"
port=$((20000 + RANDOM % 10000))

# nodes prints the configuration of three servers. The one whose file exists is the leader.
nodes() {
  for node in 1 2 3; do
    echo "server {
      listen 127.0.0.1:$((port + node));
      if (-f $dir/leader-$node) { return 200; }
      return 503;
    }"
  done
}

# upstream prints a group of these servers, each with the parameters $2.
upstream() {
  echo "upstream $1 {"
  printf "server 127.0.0.1:%d $2;\n" $((port + 1)) $((port + 2)) $((port + 3))
  echo "}"
}

cat >nginx.conf <<CONF
daemon off;
pid nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path body;
  proxy_temp_path proxy;
  fastcgi_temp_path fastcgi;
  uwsgi_temp_path uwsgi;
  scgi_temp_path scgi;
  $(nodes)
  $(upstream default '')
  $(upstream unlimited max_fails=0)
  server {
    listen 127.0.0.1:$port;
    proxy_next_upstream error timeout http_503;
    location /default { proxy_pass http://default; }
    location /unlimited { proxy_pass http://unlimited; }
  }
}
CONF
touch leader-1
nginx -v 2>&1
nginx -p "$dir" -c nginx.conf -e log &
trap 'kill "$!"; wait; rm -rf "$dir"' EXIT
get() { curl -s -o answer -w '%{http_code}' "http://127.0.0.1:$port/$1" || true; }
timeout 30 bash -c "until curl -s 127.0.0.1:$port; do sleep 0.1; done" >answer

# failover makes node $3 the leader instead of node $2. It prints for how many seconds the group $1
# does not answer.
failover() {
  for _ in 1 2 3 4 5 6; do
    [ "$(get "$1")" = 200 ] || echo "a request failed before the failover"
  done
  mv "leader-$2" "leader-$3"
  SECONDS=0
  until [ "$(get "$1")" = 200 ] || ((SECONDS > 20)); do sleep 0.1; done
  echo "$SECONDS"
}

default=$(failover default 1 2)
unlimited=$(failover unlimited 2 3)
echo "after a failover, requests fail for $default s, with max_fails=0 for $unlimited s"
if ! ((default >= 5 && default <= 15 && unlimited <= 1)); then
  echo "this has changed" >&2
  exit 1
fi
