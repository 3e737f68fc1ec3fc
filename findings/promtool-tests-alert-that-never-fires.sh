#!/usr/bin/env bash
# Topic: Monitoring
# Prometheus 2.42: a unit test shows that an alert fires, and on the server it never does.
#
# Expected by most people: promtool test rules evaluates the rules of a file as the server does. So
# an alert that fires in the test after 15 minutes without a leader also fires in production.
#
# Observed: an expensive recording rule runs every 10 minutes. The alert on its result waits for 15
# minutes, as "for" says. In the test it fires. On the server it gets pending again and again, and
# never fires. With a recording rule that runs every minute, both agree.
#
# Source: the test in cmd/promtool/unittest.go ignores the interval of a group, and evaluates each
# group every minute (evaluation_interval). On the server a result that is older than 5 minutes is
# gone, and "for" starts again. Prometheus 3.16 still has the same loop. Record at least every 4
# minutes, or use last_over_time(...[20m]) in the alert.
#
# The script downloads Debian's package prometheus, and does not install it. The server runs with
# one second for each minute.
set -euo pipefail

dir=$(mktemp -d)
server=
trap '[ -z "$server" ] || kill "$server"; rm -rf "$dir"' EXIT
cd "$dir"
apt-get download prometheus >log 2>&1 || { cat log; exit 1; }
dpkg-deb -x prometheus_*.deb .
./usr/bin/prometheus --version 2>&1 | head -n 1

cat >rules.yml <<'YAML'
groups:
  - name: often
    interval: 1m
    rules:
      - record: leaders:often
        expr: vector(0)
  - name: seldom
    interval: 10m
    rules:
      - record: leaders:seldom
        expr: vector(0)
  - name: alerts
    interval: 1m
    rules:
      - alert: RecordedOften
        expr: leaders:often == 0
        for: 15m
      - alert: RecordedSeldom
        expr: leaders:seldom == 0
        for: 15m
      - alert: RecordedSeldomLastValue
        expr: last_over_time(leaders:seldom[20m]) == 0
        for: 15m
YAML
cat >test.yml <<'YAML'
rule_files: [rules.yml]
tests:
  - interval: 1m
    alert_rule_test:
      - {eval_time: 45m, alertname: RecordedOften, exp_alerts: [{}]}
      - {eval_time: 45m, alertname: RecordedSeldom, exp_alerts: [{}]}
      - {eval_time: 45m, alertname: RecordedSeldomLastValue, exp_alerts: [{}]}
YAML
echo "promtool, 45 minutes without a leader, all three alerts are expected to fire:"
./usr/bin/promtool test rules test.yml

# On the server, each minute is a second, also in the time after which a result is gone.
mkdir server
sed 's/\([0-9]\)m/\1s/' rules.yml >server/rules.yml
echo 'rule_files: [rules.yml]' >server/prometheus.yml
port=$(python3 -c 'from socket import *; print(create_server(("127.0.0.1", 0)).getsockname()[1])')
./usr/bin/prometheus --config.file=server/prometheus.yml --storage.tsdb.path=server/data \
  --web.listen-address="127.0.0.1:$port" --query.lookback-delta=5s >log 2>&1 &
server=$!
sleep 45
query='count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[45s]))'
fired=$(./usr/bin/promtool query instant "http://127.0.0.1:$port" "$query" | cut -d ' ' -f 1 | sort)
printf 'server, 45 seconds without a leader, alerts that fired:\n%s\n' "$fired"
expected='{alertname="RecordedOften"}
{alertname="RecordedSeldomLastValue"}'
if [ "$fired" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
