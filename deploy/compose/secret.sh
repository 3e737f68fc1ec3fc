# Generates the peer secret if it does not exist yet. The sidecar runs as UID 65532.
set -eu
umask 077
cd /secret
[ -s peer.secret ] || { head -c 32 /dev/urandom | base64 > peer.secret.tmp && mv peer.secret.tmp peer.secret; }
chown 65532:65532 peer.secret
