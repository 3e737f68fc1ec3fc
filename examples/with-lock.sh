#!/usr/bin/env bash
# Runs a command under a lock, without renewing it. Requires Linux, curl and jq.
# Run: [SIDELOCK_SERVER=URL] ./with-lock.sh LOCK WAIT_SECONDS [PARAMETER=VALUE…] -- COMMAND…
# If SIDELOCK_API_KEY is set, it is sent as the API key.
#
# The exit code is the command's, or 75 if the lock is held, 69 if the request failed, or 124 if the
# command timed out. With round=NAME, it is 0 if the round is already done and 75 if it has failed.
set -euo pipefail
usage() { sed -n 's/^# Run:/usage:/p' "$0" >&2 && exit 2; }
[[ ${2-} =~ ^[0-9]+$ && " $* " == *" -- "?* ]] || usage
server=${SIDELOCK_SERVER:-http://localhost:5625}
server=${server%/}
[[ $server != *,* ]] || { echo "SIDELOCK_SERVER must be one address, not a list" >&2; exit 2; }
# Without a scheme, curl sends the API key in plain text, which is safe only on loopback.
[[ $server =~ ^https?://|^(localhost|127(\.[0-9]+){3}|\[::1\]):[0-9]+$ ]] ||
  { echo "SIDELOCK_SERVER must start with http:// or https://" >&2; exit 2; }
name=$(jq -rn --arg name "$1" '$name | @uri')
lock=$server/v1/locks/$name
wait=$2
shift 2
lease=$(</proc/sys/kernel/random/uuid) # a client-chosen lease ID makes every request idempotent
# Command-line arguments are visible to other users, so curl reads these from stdin.
secrets="data = \"lease=$lease\"
${SIDELOCK_API_KEY:+header = \"Authorization: Bearer $SIDELOCK_API_KEY\"}"
unset SIDELOCK_API_KEY # the command does not need it
form=()
while [ "$1" != -- ]; do
  form+=(--data-urlencode "$1")
  shift
done
shift
dir=$(mktemp -d)
response=$dir/response valid_ms=0 exit_code='' wait_until=''

# Sets $now to the number of milliseconds since boot.
read_clock() {
  read -r now _ </proc/uptime
  now=$((10#${now/./} * 10))
}

# Sends a request, sets $code to the HTTP status, and writes the body to $response. It makes four
# attempts, or more while a sidecar responds and it may wait for the lock until $wait_until.
request() {
  read_clock
  for ((attempt = 1; ; attempt++)); do # --retry-all-errors requires curl 7.71
    sent_at=$now
    curl -K - -sS --noproxy '*' --path-as-is -o "$response" -w '%{http_code}' \
      ${wait_until:+-d "wait=$((wait_until > now ? wait_until - now : 0))ms"} "$@" "$lock" <<<"$secrets" >"$dir/code" &
    wait $! || echo 000 >"$dir/code" # curl also fails if the response body is missing
    code=$(<"$dir/code")
    [[ $code = 000 || $code = 429 || $code = 5* ]] || break
    sleep 1
    read_clock
    ((attempt < 4 || (code > 0 && now < ${wait_until:-0}))) || break
  done
}

field() { jq -r "$1" "$response"; }

# Sets $token and $ttl_ms from a grant, and $valid_ms to the time that is left until its deadline. Exits unless the
# fields are numbers, because Bash evaluates text in arithmetic as code.
read_grant() {
  local at_ms valid_for_ms fields
  fields=$(field '[.token, .ttl_ms, .at_ms, .valid_for_ms] | map(tojson) | join(" ")') || true
  [[ $fields =~ ^[0-9]+(\ [0-9]+){3}$ ]] ||
    { echo "invalid response: token, ttl_ms, at_ms or valid_for_ms is not a number" >&2; exit 69; }
  read -r token ttl_ms at_ms valid_for_ms <<<"$fields"
  read_clock
  valid_ms=$((sent_at + at_ms + valid_for_ms - now))
}

# Sends signal $1 to every process group in the command's session. Fails if no process is running there.
signal_job() {
  local file stat group groups=()
  kill "-$1" -- "-$job" 2>/dev/null || true # first, because the scan is slow and misses short-lived processes
  for file in /proc/[0-9]*/stat; do
    stat=''
    read -r -d '' stat 2>/dev/null <"$file" || true
    [[ $stat = *" $job "* ]] || continue
    local fields=(${stat##*) }) # 0 is the state, 2 the group, 3 the session, and 17 the thread count
    if [[ ${fields[3]} = "$job" && (${fields[0]} != Z || ${fields[17]} -gt 1) ]]; then
      groups[fields[2]]=1
    fi
  done
  for group in "${!groups[@]}"; do
    ((group == job)) || kill "-$1" -- "-$group" 2>/dev/null || true
  done
  ((${#groups[@]} > 0))
}

# Terminates the command's remaining processes with SIGTERM, followed by SIGKILL.
stop_job() {
  local job=${!:-} # the most recent job; only the command leads a session
  [ -n "$job" ] || return 0
  read_clock
  signal_job TERM || true
  local kill_at=$((now + valid_ms / 20 - 100))
  while ((now < kill_at)); do
    signal_job 0 || break
    sleep 0.05
    read_clock
  done
  while signal_job KILL; do sleep 0.05; done
}

# Terminates the command, then releases the lock.
cleanup() {
  trap '' TERM INT HUP QUIT PIPE
  kill $(jobs -p) 2>/dev/null && wait
  stop_job
  wait_until=''
  request -m 5 -X DELETE ${exit_code:+-d "exit_code=$exit_code"}
  rm -rf "$dir"
}
trap cleanup EXIT
trap 'exit 143' TERM INT HUP QUIT
trap '' TSTP TTIN TTOU # a suspended script could not stop its command

read_clock
wait_until=$((now + wait * 1000))
request -m $((wait + 10)) "${form[@]}"
# The lease expires in the queue if the sidecar is cut off from its cluster for long.
while [[ $code = 410 && $(field .reason) = expired ]] && ((now < wait_until)); do
  expired=$lease lease=$(</proc/sys/kernel/random/uuid)
  secrets=${secrets/$expired/$lease}
  request -m $((wait + 10)) "${form[@]}"
done
wait_until=''
if [[ $code = 20[01] ]]; then
  read_grant
  # The command needs most of the TTL, so renew first if the wait has used up more than a tenth of it.
  ((valid_ms >= ttl_ms * 9 / 10)) || request -m 5 -X PUT
fi
case $code in
  20[01]) read_grant ;;
  409 | 423)
    echo "$1 not started: $(field '[.code, .holders[]?.owner] | join(", ")')" >&2
    [ "$(field .code)" = round_done ] || exit 75
    exit 0
    ;;
  *)
    echo "$1 not started: $code $(field .detail)" >&2
    exit 69
    ;;
esac
if ((valid_ms <= 0)); then
  echo "$1 not started: the lease expired before the response arrived" >&2
  exit 69
fi
FENCING_TOKEN=$token \
  setsid timeout -k "$((valid_ms / 10 + 1))e-3" "$((valid_ms * 8 / 10 + 1))e-3" "$@" <&0 &
wait $! && exit_code=0 || exit_code=$?
exit $exit_code
