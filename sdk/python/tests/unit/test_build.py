"""Tests for the wheel build in hatch_build.py."""

from __future__ import annotations

import email
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile
import zipfile

import pytest
from packaging.requirements import Requirement

import hatch_build

ROOT = pathlib.Path(__file__).parents[4]


@pytest.mark.parametrize(("release", "version"), [
    ("v1.2.0", "1.2.0"),
    ("v1.2.0-rc.1", "1.2.0-rc.1"),
    ("v1.2.0-5-g1a2b3c4", "1.2.0.post5+g1a2b3c4"),
    ("v1.2.0-5-g1a2b3c4-dirty", "1.2.0.post5+g1a2b3c4.dirty"),
    ("v1.2.0-dirty", "1.2.0+dirty"),
    ("nightly of May", "0+nightly.of.may"),
    ("devel", "0+devel"),
])
def test_versions_follow_tags(release: str, version: str) -> None:
    assert hatch_build.python_version(release) == version


def test_versions_increase_without_tags(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hatch_build, "git", lambda *_: "1475")
    assert hatch_build.python_version("3307081c") == "0.dev1475+g3307081c"


@pytest.mark.parametrize(("system", "processor", "tag"), [
    ("linux", "amd64", "manylinux2014_x86_64.manylinux_2_17_x86_64.musllinux_1_1_x86_64"),
    ("linux", "arm64", "manylinux2014_aarch64.manylinux_2_17_aarch64.musllinux_1_1_aarch64"),
    ("windows", "arm64", "win_arm64"),
])
def test_wheel_platform_matches_go_target(monkeypatch: pytest.MonkeyPatch, system: str, processor: str, tag: str) -> None:
    monkeypatch.setenv("GOOS", system)
    monkeypatch.setenv("GOARCH", processor)
    assert hatch_build.target() == (system, tag)


@pytest.mark.parametrize(("go", "macos"), [("go1.26.8", 12), ("go1.26.1-X:nodwarf5", 12), ("go1.27rc1", 13), ("go1.27.3", 13)])
def test_macos_tag_follows_go_release(monkeypatch: pytest.MonkeyPatch, go: str, macos: int) -> None:
    monkeypatch.setenv("GOOS", "darwin")
    monkeypatch.setenv("GOARCH", "arm64")
    monkeypatch.setattr(hatch_build, "go_version", lambda _: go)
    assert hatch_build.target() == ("darwin", f"macosx_{macos}_0_arm64")


@pytest.mark.parametrize(("version", "problem"), [(None, "go was not found on PATH"), ("go1.24.1", "the version on PATH is go1.24.1")])
def test_go_requirement_message(
    monkeypatch: pytest.MonkeyPatch, tmp_path: pathlib.Path, version: str | None, problem: str
) -> None:
    if version:
        (tmp_path / "go").write_text(f"#!/bin/sh\necho {version}\n")
        (tmp_path / "go").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SystemExit, match=rf"^Building gdask requires Go 1\.\d+ or newer, but {problem}; install it from [^\n]*$"):
        hatch_build.check_go()


def test_sdist_contents(tmp_path: pathlib.Path) -> None:
    command = [sys.executable, "-m", "hatchling", "build", "--target", "sdist", "--directory", tmp_path]
    subprocess.run(command, cwd=ROOT / "sdk" / "python", check=True)
    (sdist,) = tmp_path.glob("*.tar.gz")
    with tarfile.open(sdist) as files:
        names = {name.partition("/")[2] for name in files.getnames()}
    packages = {"gdask/__init__.py", "gdask_compat/__init__.py", "gdask_token/__init__.py"}  # the binary also embeds the last two
    assert packages | {"go/go.mod", "go/VERSION", "go/cmd/gdask/main.go", "go/sdk/python/gdask_token/__init__.py"} <= names


def test_windows_wheel_contents(tmp_path: pathlib.Path) -> None:
    go = tmp_path / "go"  # answers `go env`, but writes the target's name instead of compiling for it
    go.write_text(f"""#!/bin/sh
[ "$1" = build ] || exec {shutil.which("go")} "$@"
while [ "$1" != -o ]; do shift; done
echo "$GOOS/$GOARCH" > "$2"
""")
    go.chmod(0o755)
    environment = os.environ | {"GOOS": "windows", "GOARCH": "amd64", "PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}"}
    command = [sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", tmp_path]
    subprocess.run(command, cwd=ROOT / "sdk" / "python", env=environment, check=True)

    (wheel,) = tmp_path.glob("gdask-*-py3-none-win_amd64.whl")
    with zipfile.ZipFile(wheel) as archive:
        files = {re.sub(r"^gdask-[^/]*\.", "", name): archive.read(name) for name in archive.namelist()}
    assert files["data/scripts/gdask.exe"] == b"windows/amd64\n"
    assert {"gdask/windows.py", "gdask/_embedded/gdask_tasks/host.py"} <= set(files)

    requirements = [Requirement(text) for text in email.message_from_bytes(files["dist-info/METADATA"]).get_all("Requires-Dist")]
    for platform, more in (("win32", set()), ("linux", {"grpcio"}), ("darwin", {"grpcio"})):
        installed = {r.name for r in requirements if not r.marker or r.marker.evaluate({"sys_platform": platform, "extra": ""})}
        assert installed - {"tomli"} == {"dask", "distributed", "pathspec"} | more


def test_pip_builds_from_repository_url(tmp_path: pathlib.Path) -> None:
    subprocess.run(["git", "clone", "--quiet", "--bare", ROOT, tmp_path / "gdask.git"], check=True)
    address = f"git+file://{tmp_path}/gdask.git#subdirectory=sdk/python"
    subprocess.run([sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", tmp_path, address], check=True)
    (wheel,) = tmp_path.glob("*.whl")
    with zipfile.ZipFile(wheel) as files:
        (command,) = (name for name in files.namelist() if name.endswith(".data/scripts/gdask"))
        (tmp_path / "gdask").write_bytes(files.read(command))
    (tmp_path / "gdask").chmod(0o755)
    printed = subprocess.run([tmp_path / "gdask", "version"], check=True, capture_output=True, text=True).stdout
    # Git abbreviates a commit to a length that depends on how many objects each clone has.
    version = printed.split()[1]
    assert hatch_build.git("rev-parse", f"{version}^{{commit}}") == hatch_build.git("rev-parse", "HEAD")
