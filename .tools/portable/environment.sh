# shellcheck shell=bash
# Source this in the checkout to give a shell the conditions of macOS. Every go command then uses
# the overlay, including those that tests start. GO is the go command.
scratch=$(mktemp -d /tmp/gdask-portable-XXXXXXXX)
trap 'rm -rf "$scratch"' EXIT
chmod 755 "$scratch" # some tests switch to another user

"${GO:-go}" run .tools/portable/main.go "$scratch"
export GOFLAGS="${GOFLAGS:-} -overlay=$scratch/overlay.json"
export PYTHONPATH=$PWD/sdk/python/tests/portable/site:$PWD/sdk/python

# On macOS, TMPDIR has this length, ends with a slash, and is below /var, which links to /private/var.
mkdir -p "$scratch/private/var/folders/a-user/T"
ln -s private/var "$scratch/var"
export TMPDIR=$scratch/var/folders/a-user/T/
ulimit -Sn 256
