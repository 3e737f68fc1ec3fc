#!/usr/bin/env bash
# Rebalances leaders across candidates, for example after a rollout. Requires jq and sidelock.
# Run: [SIDELOCK_COMMAND=COMMAND] ./spread.sh PREFIX
set -euo pipefail
[ $# = 1 ] || { sed -n 's/^# Run:/usage:/p' "$0" >&2 && exit 2; }
read -ra sidelock <<<"${SIDELOCK_COMMAND:-sidelock}"

# Prints the name of an election whose leader is on a sidecar with more than its share of leaders.
next_to_transfer() {
  "${sidelock[@]}" elections --prefix "$1" --output json | jq -r '
    [.elections[] | select(.leader and .standby_count > 0)] as $all
    | (1 + ([$all[].standby_count] | max // 0)) as $sidecars
    | [$all | group_by(.leader.via_node)[] | select((length - 1) * $sidecars >= ($all | length))][0][0].name // empty'
}
while name=$(next_to_transfer "$1") && [ -n "$name" ]; do
  "${sidelock[@]}" transfer -- "$name"
done
