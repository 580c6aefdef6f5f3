#!/bin/bash
# Runs one CI step and reports its wall and CPU time. Steps run concurrently, so the output goes
# to DIRECTORY/NAME.log, which report.sh prints if the step fails.
#   step.sh DIRECTORY NAME COMMAND...
set -uo pipefail
directory=$1 name=$2
shift 2

TIMEFORMAT='%R %U %S'
{ LC_NUMERIC=C; time "$@" </dev/null >"$directory/$name.log" 2>&1; } 2>"$directory/$name.time"
status=$?
result=ok
[ "$status" = 0 ] || result=FAIL
awk -v name="$name" -v result="$result" '{ printf "%-4s  %-22s wall %4.0f s   CPU %4.0f s\n", result, name, $1, $2 + $3 }' \
  "$directory/$name.time" | tee -a "$directory/summary"
exit "$status"
