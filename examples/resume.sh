#!/usr/bin/env bash
# Runs steps 1 to LAST, saving a checkpoint after each so that any machine can resume the job.
# Run: sidelock run NAME -- ./resume.sh LAST COMMAND…
set -euo pipefail
[ $# -ge 2 ] && [ "${SIDELOCK_LOCK-}" ] || { sed -n 's/^# Run:/usage:/p' "$0" >&2 && exit 2; }
last=$1
shift

# If the checkpoint cannot be read, the script exits instead of restarting from step 1.
checkpoint=$(sidelock value get -- "$SIDELOCK_LOCK")
# Other clients can write the value, and Bash evaluates text in (( )) as code. More than 18 digits could overflow, and
# without 10#, a leading zero would mean octal.
[[ $checkpoint =~ ^[0123456789]{0,18}$ ]] || { echo "the checkpoint is not a step number" >&2; exit 1; }
for ((step = 10#${checkpoint:-0} + 1; step <= last; step++)); do
  "$@" "$step"
  sidelock value set -- "$SIDELOCK_LOCK" "$step" # fails if another machine now holds the lock
done
sidelock value delete -- "$SIDELOCK_LOCK" # the next run starts at step 1
