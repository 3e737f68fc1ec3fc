#!/usr/bin/env bash
# Works in steps while it holds locks/NAME or leads elections/NAME. Requires Linux, curl and jq.
# Run: [SIDELOCK_SERVER=URL] [TTL=SECONDS] ./lock.sh locks/NAME|elections/NAME [STEPS]
# If SIDELOCK_API_KEY is set, it is sent as the API key.
set -euo pipefail
usage() { sed -n 's/^# Run:/usage:/p' "$0" >&2 && exit 2; }
[[ ${1-} == */* ]] || usage
url=${SIDELOCK_SERVER:-http://localhost:5625}/v1/$1
steps=${2:--1} ttl=${TTL:-15}
step=1000 # upper bound on the duration of a step, in ms
dir=$(mktemp -d)

# Functions return results in variables, because a signal during $(command) can break bash 5.2.
now() { # sets $now to the milliseconds since boot, including time spent suspended
  read -r now _ </proc/uptime
  now=$((10#${now/./} * 10))
}
call() { # METHOD SECONDS PARAMETER…: sets $code and writes the body to $dir/answer
  : >"$dir/answer"
  # Command-line arguments are visible to other users, but this file is not.
  curl -K "$dir/secrets" -sS --noproxy '*' -m "$2" -o "$dir/answer" -w '%{http_code}\n' \
    -X "$1" "${@:3}" "$url" >"$dir/code" &
  wait $! || echo 000 >"$dir/code" # also covers a response whose body is missing
  read -r code <"$dir/code"
}
begin() { # picks a new lease ID, which makes every request idempotent
  local lease
  read -r lease </proc/sys/kernel/random/uuid
  echo "data = \"lease=$lease\"
${SIDELOCK_API_KEY:+header = \"Authorization: Bearer $SIDELOCK_API_KEY\"}" >"$dir/secrets"
  known='' standby=''
}
quit() {
  kill $(jobs -p) 2>/dev/null
  exit
}
keep() { # background loop: acquires and renews, and writes the token and deadline to a file
  trap quit TERM
  local sent pause state token valid
  while kill -0 $$ 2>/dev/null; do # stop renewing once the script has exited
    now
    sent=$now pause=1
    if [ -z "$known" ]; then
      case $url in
        */v1/locks/*) call POST 3610 -d "ttl=${ttl}s" -d wait=1h ;;
        *) call POST $((ttl / 3)) -d "ttl=${ttl}s" ;;
      esac
    elif [ -n "$standby" ]; then
      call PUT $((ttl * 2 / 3)) -d "wait=$((ttl / 3))s" # wait to become the leader
    else
      call PUT $((ttl / 3))
    fi
    case $code in
      20[01])
        jq -r '"\(.state) \(.token) \(.valid_for_ms)"' "$dir/answer" >"$dir/fields"
        read -r state token valid <"$dir/fields"
        if [ -z "$known" ]; then
          known=yes pause=0 # the next PUT returns the grant's validity
        elif [ "$state" = standby ]; then
          standby=yes pause=0
        else
          echo "$token $((sent + valid))" >"$dir/new"
          mv "$dir/new" "$dir/grant"
          [ -n "$standby" ] && pause=0 || pause=$((ttl / 3))
          standby=''
        fi
        ;;
      409 | 410) # the lock was lost: acquire it again
        rm -f "$dir/grant"
        begin
        ;;
      *) # outcome unknown: retry; the grant's deadline is unchanged
        jq -r --arg code "$code" '"\($code) \(.detail)"' "$dir/answer" >&2 || true
        [ -s "$dir/answer" ] || echo "$code: no answer" >&2
        if [ -z "$known" ] && jq -e '.retryable == false' "$dir/answer" >/dev/null; then kill $$; fi
        ;;
    esac
    sleep "$pause" &
    wait $! || true
  done
}
token() { # sets $token if the grant is valid for two more steps
  local until
  token=''
  read -r token until 2>/dev/null <"$dir/grant" || return 0
  now
  ((now + 2 * step < until)) || token=''
}
leave() { # stops the current step, then releases the lock
  trap '' TERM INT HUP
  kill "$keeper" 2>/dev/null || true
  wait
  [ -z "$told" ] || echo stopped
  call DELETE 5
  rm -rf "$dir"
}

told=''
begin
keep &
keeper=$!
trap leave EXIT
trap 'exit 143' TERM INT HUP
while ((steps != 0)); do
  token
  if [ "$token" != "$told" ]; then
    [ -z "$told" ] || echo stopped
    told=$token
    [ -z "$token" ] || echo "working, token $token"
  fi
  if [ -n "$token" ]; then
    sleep 1 & # a step of your work: send the token with each write
    wait $!
    steps=$((steps - 1))
  else
    sleep 0.1 &
    wait $!
  fi
done
