#!/bin/bash
# Implements `make demo`: builds the gdask command, an example program and a worker class plugin,
# then runs the program on workers of that class. GO is the go command.
set -euo pipefail
cd "$(dirname "$0")/.."
# The plugin is a separate module. In a workspace with gdask, it shares the compiled packages.
export GOWORK=$PWD/.tools/examples.work

# progress summarizes the package and download lines of `go build -v`, and passes other lines through.
progress() {
  local line packages=0 modules=0 end=$'\n' every=100
  [ ! -t 2 ] || end=$'\r' every=1
  while read -r line; do
    case $line in
      "go: downloading "*) modules=$((modules + 1)) ;;
      *[[:space:]]* | *:*) echo "$line" >&2 ;;
      *) packages=$((packages + 1)) ;;
    esac
    [ $(((packages + modules) % every)) != 0 ] || printf '  %d modules downloaded, %d packages compiled%s' "$modules" "$packages" "$end" >&2
  done
  [ "$end" = $'\n' ] || printf '\033[K' >&2
}

echo "Building gdask, examples/taxi and the plugin examples/worker-minimal. The first build takes two to seven minutes on two cores."
# The compiler is a quarter faster if it collects garbage only when its heap gets large.
GOGC=off GOMEMLIMIT=600MiB "${GO:-go}" build -v -ldflags "${LDFLAGS:-}" -o bin/ ./cmd/gdask ./examples/taxi ./examples/worker-minimal 2>&1 | progress
export GDASK_PLUGIN_PATH=$PWD/bin/demo # takes precedence over plugins that the user has installed
mkdir -p "$GDASK_PLUGIN_PATH"
ln -f bin/gdask-worker-minimal "$GDASK_PLUGIN_PATH/gdask-plugin-worker-mycustom"
ln -f bin/gdask-worker-minimal bin/gdask-plugin-worker-mycustom # bin/gdask searches its own directory last

echo "Running the program on the plugin's worker class, which the configuration file selects:"
echo
echo "  bin/taxi examples/taxi/cluster.yaml"
echo
bin/taxi examples/taxi/cluster.yaml

cat <<'END'

Next steps:

  bin/taxi                             run the same job on the built-in worker class
  bin/gdask --worker-class=mycustom    start a cluster of the plugin's class, with a dashboard
  README.md                            write a worker class, or run a Dask or Go program
END
