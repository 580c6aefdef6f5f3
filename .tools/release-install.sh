#!/bin/bash
# Installs the archive and the wheel in dist/ as a user without Go would, checks their versions, and runs the README's job on each.
#
# Usage: release-install.sh TAG
set -euo pipefail
cd "$(dirname "$0")/.."
tag=$1 dist=$PWD/dist

home=$(mktemp -d)
trap 'rm -rf "$home"' EXIT
fail() { echo "${0##*/}: $*" >&2; exit 1; }

(cd dist && sha256sum --check --quiet SHA256SUMS)
tar -xzf "dist/gdask-$tag-$(go env GOHOSTOS)-$(go env GOHOSTARCH).tar.gz" -C "$home"
# shellcheck disable=SC2016 # the backquotes are Markdown's
sed -n '/^```python total.py$/,/^```$/p' README.md | grep -v '^```' >"$home/total.py"

python3 -m venv "$home/venv"
python=$home/venv/bin/python
"$python" -m pip install --quiet --disable-pip-version-check "$dist"/gdask-*linux*_"$(uname -m)".whl numpy
cd "$home"

for command in "$home"/gdask-*/gdask "$home/venv/bin/gdask"; do
  as_user=(env -i HOME="$home" PATH="${command%/*}:$home/venv/bin")

  version=$("${as_user[@]}" gdask version)
  [[ $version == "gdask $tag (sdk ${tag#v}, "* ]] || fail "$command is not of $tag: $version"

  total=$("${as_user[@]}" gdask run --dashboard-address=none -- python total.py)
  [ "$total" = 10000000.0 ] || fail "the README's job printed $total on $command"
done

# Python spells v1.0.0-rc.1 as 1.0.0rc1.
"$python" -c '
import sys, gdask
from packaging.version import Version
sys.exit(Version(gdask.__version__) != Version(sys.argv[1]))' "$tag" || fail "the wheel is not of $tag"
echo "the archive and the wheel of $tag passed all checks" >&2
