#!/bin/bash
# Runs one CI step, and prints its wall time, and its CPU time next to its budget. Steps run
# concurrently, so the output goes to DIRECTORY/NAME.log, which report.sh prints if the step fails.
#   step.sh DIRECTORY NAME BUDGET offline|online COMMAND...
# A step does not fail for exceeding its budget, since an empty cache or a slower machine does that too.
set -uo pipefail
directory=$1 name=$2 budget=$3 network=$4
shift 4

TIMEFORMAT='%R %U %S'
{
  LC_NUMERIC=C
  time .ci/isolate.sh "$network" "$directory/host-network.lock" "$@" </dev/null >"$directory/$name.log" 2>&1
} 2>"$directory/$name.time"
status=$?

result=ok
! grep -q '^skipped: ' "$directory/$name.log" || result=skip # the target says why
[ "$status" = 0 ] || result=FAIL
awk -v name="$name" -v result="$result" -v budget="$budget" '{
  cpu = $2 + $3
  printf "%-4s  %-22s wall %4.0f s   CPU %4.0f s   budget %4d s%s\n", result, name, $1, cpu, budget, (cpu > budget ? "   over" : "")
}' "$directory/$name.time" | tee -a "$directory/summary"
exit "$status"
