#!/bin/bash
# Installs every example worker class in Go with the command that its documentation gives.
# Usage, from the repository root: .tools/install-examples.sh GDASK
set -eu
gdask=$1
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

for main in examples/worker-*/main.go; do
  command="plugin install ./$(dirname "$main")"
  grep -qF "gdask $command" "$main" || { echo "$main does not mention: gdask $command"; exit 1; }

  GDASK_PLUGIN_PATH=$scratch "$gdask" $command
  rm "$scratch"/gdask-plugin-worker-* # fails if nothing was installed
done
