#!/bin/bash
# Runs a command that has a network to itself, so that concurrent steps cannot take each other's ports.
#   isolate.sh offline|online LOCK COMMAND...
# An offline command gets a network namespace, which needs Linux and root. Every other command
# uses the host's network, and holds the file LOCK while it does.
set -euo pipefail
network=$1 lock=$2
shift 2

if [ "$network" = online ] || ! unshare --net --mount ip link add test type veth 2>/dev/null; then
  exec python3 -c '
import fcntl, subprocess, sys
with open(sys.argv[1], "w") as lock:
    fcntl.flock(lock, fcntl.LOCK_EX)
    sys.exit(subprocess.call(sys.argv[2:]))' "$lock" "$@"
fi

# Go modules come from the cache that the step "download" has filled.
GOPROXY=file://$(go env GOMODCACHE)/cache/download
export GOPROXY GOSUMDB=off
unset XDG_RUNTIME_DIR

private=$(mktemp -d)
trap 'rm -rf "$private"' EXIT

unshare --net --mount bash -euc '
private=$1
shift

# Dask and gdask choose their address by the default route. This one leads nowhere.
ip link set lo up
ip link add host type veth peer name nowhere
ip address add 198.18.0.2/24 dev host
ip link set host up
ip link set nowhere up
ip route add default dev host

# Without this, every name lookup would wait for a server behind that route.
for server in $(sed -n "s/^nameserver //p" /etc/resolv.conf); do
  ip route add unreachable "$server" 2>/dev/null || true
done

# Tokens and journals are stored by address, and two namespaces can use the same one.
# Workers also spill to the first directory, so a tmpfs would not do.
for directory in "/tmp/gdask-$(id -u)" "${XDG_STATE_HOME:-$HOME/.local/state}/gdask"; do
  install -d -m 700 "$directory"
  mount --bind "$(mktemp -d "$private/XXXX")" "$directory"
done

exec "$@"' isolate "$private" "$@"
