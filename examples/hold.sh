#!/usr/bin/env bash
# Runs a command under a lock that the sidecar renews. Requires Linux, curl and jq.
# Run: [SIDELOCK_SERVER=URL] ./hold.sh LOCK [PARAMETER=VALUE…] -- COMMAND…
# If SIDELOCK_API_KEY is set, it is sent as the API key.
#
# Exits with the command's code, or with 0 if the round was already done, 75 if the lock was not
# acquired, or 76 if the command was stopped because the lock was lost or about to expire.
set -euo pipefail
usage() { sed -n 's/^# Run:/usage:/p' "$0" >&2 && exit 2; }
[[ ${1---} != -- && " $* " == *" -- "?* ]] || usage
lock=${SIDELOCK_SERVER:-http://localhost:5625}/v1/locks/$1
shift
lease=$(</proc/sys/kernel/random/uuid) # used to resume a broken stream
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
curl='' former='' job='' line='' code=''

look() { # sets $now to the milliseconds since boot
  read -r now _ </proc/uptime
  now=$((10#${now/./} * 10))
}
connect() { # bypasses HTTP proxies: a proxy that exits would release the lock
  look
  sent=$now # deadlines are relative to this time
  exec {stream}< <(exec setpriv --pdeathsig TERM \
    curl -K - -sS --noproxy '*' --no-buffer "${form[@]}" "$lock/hold" <<<"$secrets")
  curl=$!
}
good() { # sets the deadline until which the lock is guaranteed
  deadline=$((sent + $(jq '.at_ms + .valid_for_ms' <<<"$line")))
}
stop() { # terminates the command and everything that it started
  [ "${!:-}" = "$curl" ] || job=$! # a signal arrived right after the command started
  [ -n "$job" ] || return 0
  kill -TERM -- "-$job" 2>/dev/null || kill -TERM "$job" 2>/dev/null || return 0
  look
  local kill_at=$((now + spare / 2 < deadline - 100 ? now + spare / 2 : deadline - 100))
  while ((now < kill_at)); do
    kill -0 -- "-$job" 2>/dev/null || return 0
    sleep 0.05
    look
  done
  kill -KILL -- "-$job" 2>/dev/null || true
}
leave() { # terminates the command, then releases the lock
  trap '' TERM INT HUP
  stop
  kill -STOP "$curl" $former 2>/dev/null || true # or they would report their closed streams
  # With -o /dev/null, curl 7.88 does not retry.
  curl -K - -sS --noproxy '*' --retry 1 --retry-connrefused -m 3 -X DELETE ${code:+-d "exit=$code"} "$lock" \
    <<<"$secrets" >/dev/null || true
  kill -KILL "$curl" $former 2>/dev/null || true
}
trap leave EXIT
trap 'exit 143' TERM INT HUP

connect
while :; do
  got=0
  read -r -t 0.1 -u "$stream" part || got=$?
  look
  line+=$part
  if [ -n "$job" ] && ! kill -0 "$job" 2>/dev/null; then # the command has exited
    code=0
    wait "$job" || code=$?
    exit $code
  elif [ -n "$job" ] && ((now > deadline - spare)); then
    echo "$1 stopped: the lock is certain for no more than $((deadline - now)) ms" >&2
    exit 76
  elif ((got > 128)); then # no new event
    continue
  elif ((got > 0)); then # a broken stream releases nothing: resume with the same lease
    exec {stream}<&-
    sleep 0.5
    line=''
    connect
    continue
  fi
  case $(jq -r '.event // .code' <<<"$line") in
    queued) ;;
    held)
      good
      if [ -n "$former" ]; then # the new stream now holds the lock
        kill "$former" 2>/dev/null || true
        exec {kept}<&-
        former=''
      fi
      if [ -z "$job" ]; then
        spare=$(jq '.ttl_ms / 5 | floor' <<<"$line") # half of it is the SIGTERM grace period
        if ((now > deadline - spare)); then # the sidecar was paused: get a new deadline
          sleep 0.5
          former=$curl kept=$stream
          connect
        else
          # With --pdeathsig, the kernel kills the command and curl if this script is killed.
          FENCING_TOKEN=$(jq .token <<<"$line") setpriv --pdeathsig KILL setsid "$@" {stream}<&- &
          job=$!
        fi
      fi
      ;;
    alive | jeopardy)
      good
      if [ -z "$former" ] && (($(jq .at_ms <<<"$line") > 50 * spare)); then # ten TTLs: bound drift
        former=$curl kept=$stream # holds the lock until the new stream takes over
        connect
      fi
      ;;
    lost | lock_held | round_done | round_failed | lease_ended)
      echo "$1 stopped: $(jq -r '[.reason // .code, .why // empty] | join(", ")' <<<"$line")" >&2
      [ -z "$job" ] || exit 76
      [[ $line != *round_done* ]] || exit 0
      exit 75
      ;;
    *) # an error response, which closes the stream
      echo "$1: $(jq -r .detail <<<"$line")" >&2
      [ "$(jq .retryable <<<"$line")" = true ] || exit 69
      ;;
  esac
  line=''
done
