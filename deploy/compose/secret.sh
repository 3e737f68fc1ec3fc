# At the first start, generates the peer secret and permits the sidecars to create a cluster within 30 minutes.
# The secret records that this has happened, so no later start gets a permit, even if all data volumes are empty.
set -eu
umask 077
cd /secret
if [ ! -s peer.secret ]; then
  date -u -d "@$(($(date +%s) + 1800))" +%Y-%m-%dT%H:%M:%SZ >init-permit
  head -c 32 /dev/urandom | base64 >peer.secret.tmp
  mv peer.secret.tmp peer.secret
fi
chown 65532:65532 peer.secret # the user of the sidecars

: >>init-permit # the ready-N services can empty this file, but not create it
chown 65534:65534 init-permit
chmod 644 init-permit
