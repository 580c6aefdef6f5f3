#!/bin/bash
# The tour in main.go, using the gdask command. Each step prints what it demonstrates and verifies the result; the
# script exits with an error if a check fails. Run it from this directory. Set GDASK_BIN if gdask is not in PATH.
set -euo pipefail
gdask=${GDASK_BIN:-gdask}
log=$(mktemp)
cluster= # PID of the running cluster
trap 'stop; rm -f "$log"' EXIT

# start [FLAGS...] starts a cluster, waits until it is ready, and prints its summary and addresses.
start() {
  : >"$log" # or the loop could see the previous cluster's output
  "$gdask" "$@" >"$log" 2>&1 &
  cluster=$!
  for _ in $(seq 600); do
    grep -q 'Ctrl-C' "$log" && break
    kill -0 "$cluster" 2>/dev/null || break
    sleep 0.1
  done
  sed -n '1s/^/  /p; /at:/p' "$log"
  address=$(sed -n 's/^ *Scheduler at: *//p' "$log")
  [ -n "$address" ] || fail "cluster failed to start: $(cat "$log")"
  # On macOS the link has an access key, which the log omits.
  dashboard=$("$gdask" status "$address" | grep -o 'http://[^ ]*/status' || true)
}

# stop interrupts the cluster, like Ctrl-C, and waits for it to exit.
stop() {
  [ -n "$cluster" ] || return 0
  kill -INT "$cluster" 2>/dev/null || true
  wait "$cluster" || true
  cluster=
}

fail() { echo "$*" >&2; exit 1; }
workers() { "$gdask" workers "$address" --json | grep -c '"address"' || true; }

echo "Start a cluster of worker processes, sized for the available CPU cores"
start
[ "$(workers)" -ge 1 ] || fail "cluster has no workers"

echo "Check its dashboard, status and logs"
curl -fsS "$dashboard" | grep 'gdask status' >/dev/null || fail "no dashboard at $dashboard"
"$gdask" status "$address"
"$gdask" logs "$address" scheduler --lines 3
stop

echo "Run all workers as threads in one process"
start --no-processes
stop

echo "Run the scheduler and each worker in a separate process"
start --cluster=subprocess --n-workers=2 --threads-per-worker=1
[ "$(workers)" = 2 ] || fail "got $(workers) workers, want 2"

echo "Scale the cluster manually, then adaptively"
"$gdask" scale "$address" 4 --wait
[ "$(workers)" = 4 ] || fail "got $(workers) workers, want 4"
"$gdask" scale "$address" 2 --wait
[ "$(workers)" = 2 ] || fail "got $(workers) workers, want 2"
"$gdask" adapt "$address" 1:10
"$gdask" explain "$address"
stop

echo "Serve the dashboard under a URL prefix"
start --no-processes --dashboard-prefix=/foo
[[ $dashboard == */foo/status ]] || fail "dashboard URL is $dashboard, want the prefix /foo"
curl -fsS "${dashboard%/status}/health" >/dev/null
stop

echo "Encrypt connections and limit the memory of each worker"
start --security --n-workers=1 --memory-limit=512MiB
[[ $address == tls://* ]] || fail "scheduler address is $address, want a tls:// address"
grep -q 'memory=512.00 MiB' "$log" || fail "memory limit is not 512 MiB"
stop

echo "Run a program on a temporary cluster"
"$gdask" run --n-workers=1 -- sh -c 'echo "  the scheduler is at $GDASK_SCHEDULER_ADDRESS"'
