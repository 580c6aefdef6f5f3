#!/bin/bash
# Installs the wheel into a new environment, as a user would, and runs tests from an empty directory.
#   package-test.sh PYTHON WHEEL VERSIONS PYTEST-ARGUMENT...
# Paths of tests are relative to the repository. VERSIONS is a pip constraints file.
# Packages in the environment named by SHARED are reused.
set -euo pipefail
python=$1 wheel=$(realpath "$2") versions=$(realpath "$3")
sdk=$(realpath "$(dirname "$0")/../sdk")
tests=$sdk/python/tests/wheel
shift 3

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"$python" -m venv "$work/venv"
export PATH="$work/venv/bin:$PATH"
if [ -n "${SHARED:-}" ]; then
  "$SHARED/bin/python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))' >"$(python -c 'import sysconfig; print(sysconfig.get_path("purelib"))')/shared.pth"
fi
python -m pip install --quiet --disable-pip-version-check --no-compile "$wheel" -r "$tests/requirements.txt" -c "$versions"
[ -n "${SHARED:-}" ] || python -m pip check # a shared environment has unrelated packages
"$sdk/../.tools/compile-python.sh" python
mkdir -p "$work/empty" "$work/sdk/python/tests" "$work/sdk/helper/testing"
cp -R "$tests" "$work/sdk/python/tests"
cp -R "$sdk/helper/testing/slurmtest" "$work/sdk/helper/testing" # configuration for the Slurm tests
cp -R "$sdk/helper/testing/testprofile" "$work/sdk/helper/testing"
cd "$work/empty"
unset GDASK_BIN PYTHONPATH
python -m pytest -q -p no:cacheprovider --durations=25 "${@/sdk\/python\//$work/sdk/python/}"
