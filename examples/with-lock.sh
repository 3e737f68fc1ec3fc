#!/usr/bin/env bash
# Runs a command under a lock, without renewing it. Requires Linux, curl and jq.
# Run: [SIDELOCK_SERVER=URL] ./with-lock.sh LOCK WAIT_SECONDS [PARAMETER=VALUE…] -- COMMAND…
# If SIDELOCK_API_KEY is set, it is sent as the API key.
#
# Exits with the command's code, or with 75 if the lock is held, 69 if there is no response, or 124
# on timeout. With round=NAME, exits with 0 if the round is done and 75 if it has failed.
set -euo pipefail
usage() { sed -n 's/^# Run:/usage:/p' "$0" >&2 && exit 2; }
[[ ${2-} =~ ^[0-9]+$ && " $* " == *" -- "?* ]] || usage
lock=${SIDELOCK_SERVER:-http://localhost:5625}/v1/locks/$1
wait=$2
shift 2
lease=$(</proc/sys/kernel/random/uuid) # makes every request idempotent
# Command-line arguments are visible to other users, so curl reads these from stdin.
secrets="data = \"lease=$lease\"
${SIDELOCK_API_KEY:+header = \"Authorization: Bearer $SIDELOCK_API_KEY\"}"
unset SIDELOCK_API_KEY # the command does not need it
form=(-d "wait=${wait}s")
while [ "$1" != -- ]; do
  form+=(--data-urlencode "$1")
  shift
done
shift
answer=$(mktemp) good=0 status=''

look() { # sets $now to the milliseconds since boot
  read -r now _ </proc/uptime
  now=$((10#${now/./} * 10))
}
call() { # sets $code and writes the body to $answer
  look
  sent=$now
  for _ in 1 2 3 4; do # --retry-all-errors requires curl 7.71
    curl -K - -sS --noproxy '*' -o "$answer" -w '%{http_code}' \
      "$@" "$lock" <<<"$secrets" >"$answer.code" &
    wait $! || echo 000 >"$answer.code" # also covers a missing response body
    code=$(<"$answer.code")
    [[ $code = 000 || $code = 429 || $code = 5* ]] || break
    sleep 1
  done
}
field() { jq -r "$1" "$answer"; }
end() { # terminates the command's remaining processes: SIGTERM, then SIGKILL
  local job=${!:-} # the most recent job; only the command leads a process group
  [ -n "$job" ] && kill -TERM -- "-$job" 2>/dev/null || return 0
  for ((i = 0; i < good / 2000; i++)); do
    kill -0 -- "-$job" 2>/dev/null || return 0
    sleep 0.1
  done
  kill -KILL -- "-$job" 2>/dev/null || true
}
leave() { # terminates the command, then releases the lock
  trap '' TERM INT HUP
  kill $(jobs -p) 2>/dev/null && wait
  end
  call -m 5 -X DELETE ${status:+-d "exit=$status"}
  rm -f "$answer" "$answer.code"
}
trap leave EXIT
trap 'exit 143' TERM INT HUP

call -m $((wait + 10)) "${form[@]}"
if [ "$code" = 201 ] || [ "$code" = 200 ]; then
  call -m 5 -X PUT # renew to learn the validity after the wait
fi
case $code in
  200) ;;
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
look
good=$((sent + $(field .valid_for_ms) - now)) # measured from when the request was sent
if ((good <= 0)); then
  echo "$1 not started: the answer came too late" >&2
  exit 69
fi
FENCING_TOKEN=$(field .token) \
  timeout -k "$((good / 10 + 1))e-3" "$((good * 8 / 10 + 1))e-3" "$@" <&0 &
wait $! && status=0 || status=$?
exit $status
