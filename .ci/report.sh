#!/bin/bash
# Prints the outcome of a CI run: the messages of all failed tests first, since the logs of failed
# steps can be very long, then those logs, then the summary.
#   report.sh DIRECTORY
set -u
failed=$(awk '$1 == "FAIL" { print $2 }' "$1/summary")
for name in $failed; do
  grep -E -A4 '^ *--- FAIL|^panic:|^WARNING: DATA RACE|^E  |^FAILED ' "$1/$name.log" | cut -c1-300 | head -40
done
for name in $failed; do
  echo "==== $name"
  cat "$1/$name.log"
done
echo
cat "$1/summary"
