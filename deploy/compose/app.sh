# An application with leader election. Each replica campaigns while its connection to a sidecar is open, and prints the
# events. Reconnecting with the same lease preserves its claim across a sidecar restart.
name=${NAME:-$HOSTNAME}
server=${SIDELOCK_SERVER:-localhost:5625}
case $server in *,*) echo "SIDELOCK_SERVER must be one address, not a list" >&2 && exit 2 ;; esac
# The connection to the replica's own sidecar is direct, so closing it may resign the leadership immediately.
socket=
[ -n "${SIDELOCK_SERVER:-}" ] || socket=direct
while read -r lease </proc/sys/kernel/random/uuid; do
  until
    # Anyone who knows the lease ID can resign on this replica's behalf, so keep it out of curl's arguments and the log.
    echo "Sidelock-Lease: $lease" | curl -sN --noproxy '*' -H @- -H "Sidelock-Socket: $socket" -X POST \
      "${server%/}/v1/elections/scheduler/hold?owner=$name&value=$name" | {
      last=
      while read -r line; do
        case $line in *"$lease"*) line="${line%%"$lease"*}hidden${line#*"$lease"}" ;; esac
        case $line in
          "$last" | *'"event":"keepalive"'*) ;;
          *'"event":"leading"'*) echo "$name is the leader: $line" ;;
          *) echo "$name received: $line" ;;
        esac
        last=$line
      done
      [ -z "$last" ] || echo "$name is disconnected from the sidecar and is not leading"
      case $last in *'"event":"lost"'* | *'"code":"lease_'*) ;; *) false ;; esac # the lease is gone; use a new one
    }
  do
    sleep 1
  done
done
