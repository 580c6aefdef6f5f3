"""Test a new Dask release, and make it the newest supported one if the tests pass. `make dask-upgrade` runs this.

Usage: dask_upgrade.py RELEASE TARGETS MAKE...
"""

from __future__ import annotations

import re
import signal
import subprocess
import sys
import textwrap
from pathlib import Path

TABLE = Path("sdk/python/gdask_compat/table.py")
RECORDED = Path("sdk/python/gdask_compat/recorded.py")
FINGERPRINTING = Path("sdk/python/tests/unit/fingerprinting.py")

# These files name the newest release, or the bound above it.
PINNED = [
    TABLE,
    Path("cmd/gdask/version.go"),
    Path("core/docs/operate/kubernetes.md"),
    Path("core/docs/reference/platforms.md"),
    Path("core/docs/start/dask.md"),
    Path("core/scheduler/dashboard/ui/tests/jupyterlab-requirements.txt"),
    Path("examples/worker-python/gdask-plugin-worker-warm"),
    Path("sdk/python/pyproject.toml"),
    Path("sdk/python/requirements.txt"),
    Path("sdk/python/tests/ecosystem/requirements.txt"),
]

# What precedes the newest release in them. Other packages, such as xarray, have version numbers like Dask's.
PIN = r'(?m)(^dask==|^distributed==|^OLDEST, NEWEST = "[\d.]+", "|ewestTestedDask = ")'
RELEASE = r"\d{4}\.\d+\.\d+"


def numbers(release: str) -> list[int]:
    return [int(number) for number in release.split(".")]


def bound(release: str) -> str:
    """Return an upper bound in the form that distributed uses for dask."""
    year, month, patch = numbers(release)
    return f",<{year}.{month}.{patch + 1}"


def releases_after(newest: str) -> list[str]:
    command = [sys.executable, "-m", "pip", "index", "versions", "--disable-pip-version-check", "distributed"]
    published = set(re.findall(RELEASE, subprocess.check_output(command, text=True)))
    return sorted((release for release in published if numbers(release) > numbers(newest)), key=numbers)


def raise_pins(newest: str, release: str) -> None:
    for file in PINNED:
        before = file.read_text()
        after = re.sub(PIN + re.escape(newest), rf"\g<1>{release}", before)
        after = after.replace(bound(newest), bound(release))
        if after == before:
            sys.exit(f"{file} does not name Dask {newest}; correct it, or PINNED in {__file__}")
        file.write_text(after)


def list_releases(added: list[str]) -> None:
    head, rest = FINGERPRINTING.read_text().split("\nRELEASES = [")
    listed, tail = rest.split("]", 1)
    words = " ".join(f'"{release}",' for release in re.findall(RELEASE, listed) + added)
    lines = textwrap.indent(textwrap.fill(words, 136), " " * 4)
    FINGERPRINTING.write_text(f"{head}\nRELEASES = [\n{lines}\n]{tail}")


def run_tests(first: str, targets: list[str], make: list[str]) -> None:
    """Record the fingerprints and run the targets. Print what changed in the releases from `first` on."""
    output = subprocess.check_output([*make, "fingerprints"], text=True)
    changes = "Changes to the Dask definitions that gdask replaces:" + output[output.index(f"\n{first}:") :]
    print(changes, flush=True)
    try:
        subprocess.run([*make, *targets], check=True)
    finally:
        print(changes, flush=True)  # again, because the output of the tests is long


def upgrade(release: str, targets: list[str], make: list[str]) -> None:
    newest = re.findall(f"{PIN}({RELEASE})", TABLE.read_text())[0][1]
    later = releases_after(newest)
    if release not in later:
        sys.exit(f'RELEASE must be a Dask release after {newest}, got "{release}"; pip offers {", ".join(later) or "none"}')
    if not targets:
        sys.exit("UPGRADE_TESTS is empty; name at least one make target")

    originals = {file: file.read_bytes() for file in [*PINNED, FINGERPRINTING, RECORDED]}
    try:
        raise_pins(newest, release)
        list_releases(later[: later.index(release) + 1])  # the bound also admits the releases in between
        run_tests(later[0], targets, make)
    except BaseException:
        for file, content in originals.items():
            file.write_bytes(content)
        print(f"Dask {release} did not pass. The bound, pins and fingerprints remain at {newest}.")
        raise
    print(f"Dask {release} passed {', '.join(targets)}. Compare any changed definitions with gdask's code, then commit.")


if __name__ == "__main__":
    for number in (signal.SIGHUP, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)  # so that the files are restored
    try:
        upgrade(sys.argv[1], sys.argv[2].split(), sys.argv[3:])
    except (subprocess.CalledProcessError, KeyboardInterrupt):
        sys.exit(1)  # the command has printed its error
