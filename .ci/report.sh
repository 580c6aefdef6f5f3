#!/bin/bash
# Prints the outcome of a CI run: the messages of all failed tests first, since the logs of failed
# steps can be very long, then those logs, then the summary.
#   report.sh DIRECTORY SECONDS
set -u
failed=$(awk '$1 == "FAIL" { print $2 }' "$1/summary")
for name in $failed; do
  grep -E -A4 '^ *--- FAIL|^panic:|^WARNING: DATA RACE|^E  |^FAILED ' "$1/$name.log" | cut -c1-300 | head -40
done
for name in $failed; do
  echo "==== $name"
  cat "$1/$name.log"
done
awk '$1 == "skip" { print $2 }' "$1/summary" | while read -r name; do grep '^skipped: ' "$1/$name.log"; done
echo
cat "$1/summary"
awk -v wall="$2" '{ cpu += $7; budget += $10; count[$1]++ } END {
  printf "%-28s wall %4d s   CPU %4d s   budget %4d s\n", "total", wall, cpu, budget
  printf "steps: %d passed, %d failed, %d skipped\n", count["ok"], count["FAIL"], count["skip"]
}' "$1/summary"
