#!/bin/bash
# Smoke-tests an archive built by make dist in a clean environment.
#
# Usage: dist-check.sh ARCHIVE
set -euo pipefail

home=$(mktemp -d)
trap 'rm -rf "$home"' EXIT
tar -xzf "$1" -C "$home"
cd "$home"/gdask-*

caches=(GOCACHE="$(go env GOCACHE)" GOMODCACHE="$(go env GOMODCACHE)" GOPROXY="file://$PWD/modules,$(go env GOPROXY)")
as_user() { env -i HOME="$home" PATH="$PWD:$PATH" "$@"; }
fail() { echo "${0##*/}: $*" >&2; exit 1; }

as_user gdask version | grep -q '^commit: [0-9a-f]\{40\} from [-0-9: ]* UTC$' || fail "gdask version does not print the commit: $(as_user gdask version)"
as_user gdask config check examples/cluster.yaml
for page in README.md CHANGELOG.md examples/README.md docs/README.md docs/*/*.md; do
  while IFS= read -r link; do
    [ -e "$(dirname "$page")/$link" ] || fail "broken link in $page: $link"
  done < <(grep -oE '\]\(([a-z./-]+\.md|\.\./[^)#]+)' "$page" | cut -c3-)
done
grep -q '](docs/README.md)' README.md || fail "README.md does not link to the manual"
# Run tasks on a cluster and verify their results.
as_user gdask chaos --duration 1s --tasks 50 --workers 2 --faults "retire worker" >"$home/chaos" 2>&1 || fail "cluster failed to run tasks: $(cat "$home/chaos")"

# Check that the examples can resolve gdask and their other dependencies. Compiling them would take a
# minute without testing anything more about the archive.
while IFS= read -r file; do
  (cd "${file%/*}" && as_user "${caches[@]}" GOFLAGS=-mod=readonly GOWORK=off go list -deps -test ./... >/dev/null) || fail "failed to resolve dependencies in ${file%/*}"
done < <(find examples -name go.mod)

as_user bash --norc -c 'source completions/gdask.bash && complete -p gdask' >/dev/null
! command -v zsh >/dev/null || as_user zsh -fc 'autoload -U compinit && compinit -u -d "$HOME/zcompdump" && source completions/_gdask && [[ -n $_comps[gdask] ]]'
! command -v fish >/dev/null || as_user fish --no-config -c 'source completions/gdask.fish; complete -c gdask' >/dev/null

if command -v systemd-analyze >/dev/null; then
  mkdir "$home/units"
  for unit in examples/systemd/*/*.service; do # verify resolves bare command names only in systemd's search path
    sed "s|^ExecStart=|&$PWD/|; s|^ExecReload=|&$PWD/|; s|^User=%i$|User=$(id -un)|" "$unit" >"$home/units/${unit##*/}"
  done
  as_user systemd-analyze verify --man=no "$home"/units/*.service || fail "systemd rejected the unit files"
fi
echo "${1##*/} passed all checks" >&2
