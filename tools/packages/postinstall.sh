#!/bin/sh
# Runs after an installation or upgrade. It neither starts nor restarts the service: a new node needs a secret and a
# list of peers first, and upgrading several machines together must not take down the quorum.
set -e
[ -d "${DPKG_ROOT:-}/run/systemd/system" ] || exit 0
systemctl daemon-reload
if systemctl --quiet is-active sidelock.service; then
  echo "sidelock is still running the previous version. Run 'systemctl restart sidelock' on one machine at a time."
fi
