#!/bin/bash
# Prints the last line of a CI run. It names the steps that failed or were skipped, since many readers see only this line.
#   outcome.sh DIRECTORY RUN STATUS SECONDS
set -euo pipefail
awk -v run="$2" -v status="$3" -v seconds="$4" '{ steps[$1] = steps[$1] " " $2 } END {
  printf "%s: %s in %d s", run, (status == 0 ? "passed" : "failed"), seconds
  if (steps["FAIL"]) printf "; failed:%s", steps["FAIL"]
  if (steps["skip"]) printf "; skipped:%s", steps["skip"]
  print ""
}' "$1/summary"
