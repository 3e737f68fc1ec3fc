#!/usr/bin/env bash
# Runs steps 1 to LAST, resuming after the last completed step on any machine.
# Run: sidelock run --lock NAME -- ./resume.sh LAST COMMAND…
set -euo pipefail
[ $# -ge 2 ] || { sed -n 's/^# Run:/usage:/p' "$0" >&2 && exit 2; }
last=$1
shift

at=$(sidelock value get) # exit on failure rather than restart from step 1
for ((step = ${at:-0} + 1; step <= last; step++)); do
  "$@" "$step"
  sidelock value set "$step" # fails if another machine now holds the lock
done
sidelock value delete # the next run starts at step 1
