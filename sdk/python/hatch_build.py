"""Hatch build hook that compiles the gdask command into wheels and derives the version from Git."""

from __future__ import annotations

import os
import pathlib
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

HERE = pathlib.Path(__file__).resolve().parent
IN_SDIST = HERE / "go"  # location of the Go source in an sdist
MODULE = IN_SDIST if IN_SDIST.exists() else HERE.parent.parent

# Wheel tags for the oldest systems that Go supports. Linux executables are static, so
# they work with any C library. PEP 425 requires a set of tags to be sorted.
TAGS = {
    "linux": "manylinux2014_{0}.manylinux_2_17_{0}.musllinux_1_1_{0}",
    "darwin": "macosx_{1}_0_{0}",
    "windows": "win_{0}",
}
PROCESSORS = {
    ("linux", "amd64"): "x86_64", ("linux", "arm64"): "aarch64",
    ("darwin", "amd64"): "x86_64", ("darwin", "arm64"): "arm64",
    ("windows", "amd64"): "amd64", ("windows", "arm64"): "arm64",
}

# Packages that the command embeds and the wheel does not otherwise install. The wheel holds
# copies so that their bytecode is cached; see gdask_plugin/bytecode.py.
EMBEDDED = ("gdask_graph", "gdask_plugin", "gdask_program", "gdask_tasks", "gdask_worker")

# Files that are not needed to build the command. It embeds the Python packages.
NOT_BUILT = (
    "**/*_test.go", "**/testdata/**", "**/*.md", "sdk/python/*", "sdk/python/tests/**",
)


class CommandHook(BuildHookInterface):  # type: ignore[type-arg]
    """Add the gdask executable to wheels, and its Go source to the sdist."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self.temporary = tempfile.TemporaryDirectory()
        work = pathlib.Path(self.temporary.name)
        if self.target_name == "sdist":
            files = build_data["force_include"] | source_text(work)
            build_data["force_include"] = {os.path.realpath(file): name for file, name in files.items()}  # LICENSE is a symlink
            return
        check_go()
        system, tag = target()
        command = work / ("gdask.exe" if system == "windows" else "gdask")
        build(system, command)
        build_data.update(pure_python=False, tag=f"py3-none-{tag}", shared_scripts={str(command): command.name})
        if version != "editable":  # the source tree is on sys.path
            build_data["force_include"] |= embedded_copies()

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self.temporary.cleanup()


def embedded_copies() -> dict[str, str]:
    """Return the source files of the embedded packages, mapped to their paths in the wheel."""
    files = (file for package in EMBEDDED for file in sorted((MODULE / "sdk" / "python" / package).glob("*.py")))
    return {str(file): f"gdask/_embedded/{file.parent.name}/{file.name}" for file in files}


def git(*arguments: str) -> str:
    """Run git in the source tree and return its output, or "" if it fails."""
    try:
        return subprocess.run(["git", "-C", str(MODULE), *arguments], capture_output=True, text=True, check=True).stdout.strip()
    except (OSError, subprocess.CalledProcessError):
        return ""


def release() -> str:
    """Return the version as printed by `gdask version`. `make` can override Git's with GDASK_VERSION."""
    if given := os.environ.get("GDASK_VERSION"):
        return given
    if IN_SDIST.exists():
        return (IN_SDIST / "VERSION").read_text()
    return git("describe", "--tags", "--always", "--dirty") or "devel"


def python_version(text: str) -> str:
    """Convert a Git version to PEP 440. For example, v1.2.0-5-g1a2b3c4 becomes 1.2.0.post5+g1a2b3c4."""
    clean = text.removesuffix("-dirty")
    dirty = ["dirty"] if clean != text else []
    if tagged := re.fullmatch(r"v?(\d+(?:\.\d+)+(?:-?(?:a|b|rc|alpha|beta)\.?\d*)?)(?:-(\d+)-(g[0-9a-f]+))?", clean):
        tag, commits, commit = tagged.groups()
        public, local = (f"{tag}.post{commits}", [commit, *dirty]) if commits else (tag, dirty)
    elif re.fullmatch("[0-9a-f]{7,40}", clean):  # a commit hash: the repository has no tags
        public, local = f"0.dev{git('rev-list', '--count', 'HEAD') or 0}", ["g" + clean, *dirty]
    else:
        public, local = "0", [re.sub("[^a-z0-9]+", ".", text.lower()).strip(".") or "unknown"]
    return "+".join([public, *filter(None, [".".join(local)])])


def check_go() -> None:
    """Exit with a one-line message unless a suitable Go toolchain is available."""
    if not (MODULE / "go.mod").exists():
        sys.exit(f"Building gdask requires the whole repository, but {HERE} is not inside it; install from a clone or a Git URL.")
    needed = release_of_go((MODULE / "go.mod").read_text())
    problem = "go was not found on PATH"
    if shutil.which("go"):
        if release_of_go(go_version(MODULE)) >= needed:  # inside the module, an older Go may download the required toolchain
            return
        problem = f"the version on PATH is {go_version(pathlib.Path(tempfile.gettempdir()))}"
    sys.exit(
        f"Building gdask requires Go {needed[0]}.{needed[1]} or newer, but {problem}; "
        "install it from https://go.dev/dl, or install a prebuilt gdask wheel, which does not need Go."
    )


def release_of_go(text: str) -> tuple[int, int]:
    """Parse a Go version such as "go1.26.3", or "go 1.26.0" in go.mod. Return (0, 0) if there is none."""
    found = re.search(r"^go ?(\d+)\.(\d+)", text, re.MULTILINE)
    return (int(found[1]), int(found[2])) if found else (0, 0)


def go_version(directory: pathlib.Path) -> str:
    return subprocess.run(["go", "env", "GOVERSION"], cwd=directory, capture_output=True, text=True, check=False).stdout.strip()


def oldest_macos(go: str) -> int:
    """Return the oldest macOS that a Go release supports: 12 for Go 1.25 and 1.26, 13 for Go 1.27.

    Every second Go release drops one, so this assumes the same for later releases.
    """
    return 12 + (release_of_go(go)[1] - 25) // 2


def target() -> tuple[str, str]:
    """Return the target operating system and its wheel tag, as selected by GOOS and GOARCH."""
    command = ["go", "env", "GOOS", "GOARCH"]
    system, processor = subprocess.run(command, cwd=MODULE, stdout=subprocess.PIPE, text=True, check=True).stdout.split()
    if (system, processor) in PROCESSORS:
        return system, TAGS[system].format(PROCESSORS[system, processor], oldest_macos(go_version(MODULE)))
    return system, re.sub("[-.]", "_", sysconfig.get_platform())


def build(system: str, command: pathlib.Path) -> None:
    """Build the executable the same way as `make dist`."""
    env = {**os.environ, "GOWORK": "off"}
    if system == "linux":
        env["CGO_ENABLED"] = "0"

    # If this fails, so does the build, with a better message.
    tool = ["go", "run", "-trimpath", "./cmd/buildstamp"]
    stamp = subprocess.run(tool, cwd=MODULE, env={**env, "GOOS": "", "GOARCH": ""}, stdout=subprocess.PIPE, text=True, check=False)

    flags = ["-trimpath", "-ldflags", f"-s -w -X main.version={release()} {stamp.stdout.strip()}"]
    if subprocess.run(["go", "build", *flags, "-o", str(command), "./cmd/gdask"], cwd=MODULE, env=env, check=False).returncode:
        sys.exit("Failed to build the gdask executable; see the Go output above.")


def source_text(work: pathlib.Path) -> dict[str, str]:
    """Return the files needed to build the command, mapped to their paths in the sdist."""
    if IN_SDIST.exists():
        return {str(IN_SDIST): "go"}
    names = git("ls-files", "go.*", "builtin", "cmd", "core", "plugins", "sdk", *(":(exclude,glob)" + pattern for pattern in NOT_BUILT))
    for name in names.splitlines():  # copy: some files are also in the package, and each can be included only once
        (work / "go" / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(MODULE / name, work / "go" / name)
    (work / "go" / "VERSION").write_text(release())
    return {str(work / "go"): "go"}
