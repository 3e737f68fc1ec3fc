#!/usr/bin/env bash
# Prints the history of a lock, oldest event first. Requires curl and jq.
# Run: [SIDELOCK_SERVER=URL] ./history.sh LOCK
# If SIDELOCK_API_KEY is set, it is sent as the API key.
set -euo pipefail
usage() { sed -n 's/^# Run:/usage:/p' "$0" >&2 && exit 2; }
[ $# = 1 ] || usage
server=${SIDELOCK_SERVER:-http://localhost:5625}
server=${server%/}
[[ $server != *,* ]] || { echo "SIDELOCK_SERVER must be one address, not a list" >&2; exit 2; }
# Without a scheme, curl sends the API key in plain text, which is safe only on loopback.
[[ $server =~ ^https?://|^(localhost|127(\.[0-9]+){3}|\[::1\]):[0-9]+$ ]] ||
  { echo "SIDELOCK_SERVER must start with http:// or https://" >&2; exit 2; }
# Command-line arguments are visible to other users, so curl reads the key from stdin.
key=${SIDELOCK_API_KEY:+header = \"Authorization: Bearer $SIDELOCK_API_KEY\"}
name=$(jq -rn --arg name "$1" '$name | @uri')
url=$server/v1/locks/$name/history
curl -K - -sS --noproxy '*' --path-as-is --fail-with-body "$url" <<<"$key" | jq -r '
  def seconds: . / 1000 | tostring + " s";
  .events + .abnormal_events | unique_by(.token, .event) | sort_by(-.ago_ms)[] |
  "\(.at) \(.event) \(.owner), token \(.token), through \(.via_node)" +
  (if .held_ms then ", held \(.held_ms | seconds)" +
    ", renewed \(.last_renewed_ago_ms | seconds) before" else "" end) +
  (if .loss_reason then ", lost: \(.loss_reason)" else "" end) +
  (if .message then ": \(.message)" else "" end)'
