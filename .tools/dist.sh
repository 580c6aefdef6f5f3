#!/bin/bash
# Writes a release archive for each platform to dist/, along with a checksum file. Each archive contains
# the gdask binary and everything else an installation needs. Archives are built from HEAD, ignoring
# uncommitted changes, so the same commit and Go release always produce identical files.
#
# Set PLATFORMS to select platforms, such as "linux/arm64". The host platform is always built because
# its archive is tested.
set -euo pipefail
cd "$(dirname "$0")/.."

read -ra platforms <<<"${PLATFORMS-linux/amd64 linux/arm64 darwin/amd64 darwin/arm64}"
module=github.com/gdask/gdask
commit=$(git rev-parse HEAD)
version=${VERSION:-$(git describe --tags --always)}
version=${version%-dirty}
[ -z "$(git status --porcelain)" ] || echo "building from commit ${commit:0:12}; uncommitted changes are not included" >&2

tar=$(command -v gtar || command -v tar)
"$tar" --version | grep -q GNU || { echo "make dist requires GNU tar (gtar on macOS); install it with: brew install gnu-tar" >&2; exit 1; }
sum=$(command -v sha256sum || echo "shasum -a 256")

work=$(mktemp -d)
trap 'chmod -R u+w "$work" && rm -rf "$work"' EXIT
git clone --quiet --no-checkout "$(git rev-parse --path-format=absolute --git-common-dir)" "$work/source"
git -C "$work/source" -c advice.detachedHead=false checkout --quiet "$commit"

# download fetches the module in module proxy format, so that programs can be built from the archive alone.
download() {
  cd "$work"
  GOPRIVATE=$module GOMODCACHE=$work/cache GOFLAGS=-modcacherw GOWORK=off \
    GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_SYSTEM=/dev/null GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.file://$work/source.insteadOf" GIT_CONFIG_VALUE_0="https://$module" \
    go mod download -json "$module@$commit"
}
field() { sed -n "s/^\t\"$1\": \"\(.*\)\",\{0,1\}$/\1/p" <<<"$downloaded"; }
downloaded=$(download)
module_version=$(field Version)
sums="$module $module_version $(field Sum)
$module $module_version/go.mod $(field GoModSum)"

# use_module makes the module in a directory fetch gdask from the proxy.
use_module() {
  (cd "$1" && go mod edit -dropreplace="$module" -require="$module@$module_version")
  LC_ALL=C sort -u -o "$1/go.sum" "$1/go.sum" - <<<"$sums"
}

# Files common to all archives.
common=$work/common
mkdir -p "$common/docs" "$common/completions" "$common/modules/$module/@v"
cp -R "$work/source/LICENSE" "$work/source/examples" "$common"
sed 's|](core/docs/|](docs/|g' "$work/source/CHANGELOG.md" >"$common/CHANGELOG.md"
cp "$work/source/.tools/dist-README.md" "$common/README.md"
sed 's|](\.\./core/docs/|](../docs/|g' "$work/source/examples/README.md" >"$common/examples/README.md"
# Protocol definitions for plugins and programs written in other languages.
git -C "$work/source" ls-files -z 'sdk/*.proto' 'sdk/*/CONTRACT.md' | "$tar" -C "$work/source" --null -T - -cf - | "$tar" -C "$common" -xf -
cp -R "$work"/source/core/docs/* "$common/docs"
sed -E 's#\]\(\.\./\.\./examples/#](archive:#g; s/\[([^][]*)\]\(\.\.[^)]*\)/\1/g; s#\]\(archive:#](../examples/#g' \
  "$work/source/core/docs/README.md" >"$common/docs/README.md"
for page in "$work"/source/core/docs/*/*.md; do # links to files that are not in the archive become plain text
  sed -E -e 's#\]\((\.\./){3}(examples/|CHANGELOG|sdk/[a-z]+/CONTRACT)#](archive:\2#g' \
    -e 's#\[([^][]*)\]\(\.\./\.\.[^)]*\)#\1#g; s#\]\(archive:#](../../#g' "$page" >"$common/docs/${page#"$work"/source/core/docs/}"
done
rm -r "$common"/examples/worker-python/*_test.go # these tests need the full source tree
cp "$work/source/go.mod" "$work/source/go.sum" "$common/examples"
(cd "$common/examples" && go mod edit -module=example.com/gdask-examples)
for directory in "$common/examples" "$common"/examples/*/; do
  [ ! -e "$directory/go.mod" ] || use_module "$directory"
done
proxy=$common/modules/$module/@v
cp "$work/cache/cache/download/$module/@v/$module_version".{info,mod,zip} "$proxy"
cp "$proxy/$module_version.info" "$common/modules/$module/@latest"
echo "$module_version" >"$proxy/list"

stamp=$(GOOS='' GOARCH='' GOWORK=off go -C "$work/source" run -trimpath ./cmd/buildstamp)

build() { # OS/ARCH
  echo "building gdask $version for $1" >&2
  cp -R "$common" "$work/$name"
  (cd "$work/source" && CGO_ENABLED=0 GOOS=${1%/*} GOARCH=${1#*/} GOWORK=off \
    go build -buildvcs=true -trimpath -ldflags "-s -w -X main.version=$version $stamp" -o "$work/$name/gdask" ./cmd/gdask)
}

archive() {
  (cd "$work" && "$tar" --sort=name --format=ustar --owner=0 --group=0 --numeric-owner --mode=u+w,go-w,a+rX \
    --mtime="@$(git -C source log -1 --format=%ct)" -cf - "$name") | gzip -n -9 >"dist/$name.tar.gz"
}

rm -rf dist
mkdir dist
own=$(go env GOHOSTOS)/$(go env GOHOSTARCH)
for platform in "$own" "${platforms[@]}"; do
  name=gdask-$version-${platform/\//-}
  [ ! -e "dist/$name.tar.gz" ] || continue
  build "$platform"
  if [ "$platform" = "$own" ]; then # only the host binary can be run
    "$work/$name/gdask" completion bash >"$common/completions/gdask.bash"
    "$work/$name/gdask" completion zsh >"$common/completions/_gdask"
    "$work/$name/gdask" completion fish >"$common/completions/gdask.fish"
    cp "$common"/completions/* "$work/$name/completions"
  fi
  archive
  rm -rf "${work:?}/$name"
done
(cd dist && $sum -- *.tar.gz >SHA256SUMS)

.tools/dist-check.sh "dist/gdask-$version-${own/\//-}.tar.gz"
(cd dist && ls -l)
