#!/usr/bin/env bash
# Runs steps 1 to LAST, saving a checkpoint after each so that any machine can resume the job.
# Run: sidelock run NAME -- ./resume.sh LAST COMMAND…
set -euo pipefail
[ $# -ge 2 ] && [ "${SIDELOCK_LOCK-}" ] || { sed -n 's/^# Run:/usage:/p' "$0" >&2 && exit 2; }
last=$1
shift

# If the checkpoint cannot be read, the script exits instead of restarting from step 1.
checkpoint=$(sidelock value get -- "$SIDELOCK_LOCK")
for ((step = ${checkpoint:-0} + 1; step <= last; step++)); do
  "$@" "$step"
  sidelock value set -- "$SIDELOCK_LOCK" "$step" # fails if another machine now holds the lock
done
sidelock value delete -- "$SIDELOCK_LOCK" # the next run starts at step 1
