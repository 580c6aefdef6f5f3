#!/bin/bash
# Installs every example worker class and admission plugin in Go with the command that its documentation gives.
# Usage, from the repository root: .tools/install-examples.sh GDASK
set -eu
gdask=$1
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# The lock file is written next to the configuration file, and must not be the user's.
export GDASK_CONFIG=$scratch/gdask.yaml GDASK_PLUGIN_PATH=$scratch
echo '{}' >"$GDASK_CONFIG"

for main in examples/{worker,admission}-*/main.go; do
  command="plugin install ./$(dirname "$main")"
  grep -qF "gdask $command" "$main" || { echo "$main does not mention: gdask $command"; exit 1; }

  "$gdask" $command
  rm "$scratch"/gdask-plugin-* # fails if nothing was installed
done
