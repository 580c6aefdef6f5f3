"""Tests for the contents and behavior of the installed package."""

from __future__ import annotations

import importlib.metadata
import json
import os
import pathlib
import re
import struct
import subprocess
import sys
import sysconfig

import pytest

import gdask

# Set by make package-test, which installs a wheel.
RELEASE = os.environ.get("GDASK_TESTED_RELEASE")
installed = pytest.mark.skipif(not RELEASE, reason="the package comes from the source tree")


def run(*arguments: str, **env: str) -> str:
    """Run Python with the same gdask package and return its output."""
    path = os.pathsep.join(p for p in (env.pop("PYTHONPATH", ""), os.environ.get("PYTHONPATH", "")) if p)
    env = {**os.environ, **env, "PYTHONPATH": path}
    process = subprocess.run([sys.executable, *arguments], env=env, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr
    return process.stdout.strip()


@installed
def test_wheel_provides_package_and_command(gdask_command: str) -> None:
    assert pathlib.Path(gdask.__file__).parent == pathlib.Path(sysconfig.get_path("purelib"), "gdask")
    assert gdask_command == os.path.join(sysconfig.get_path("scripts"), "gdask")
    assert gdask.__version__ == importlib.metadata.version("gdask")


@installed
def test_command_reports_release(gdask_command: str) -> None:
    about = json.loads(subprocess.run([gdask_command, "version", "--json"], check=True, capture_output=True, text=True).stdout)
    assert about["version"] == RELEASE


@installed
def test_wheel_excludes_test_files() -> None:
    files = importlib.metadata.files("gdask") or []
    packages = {f.parts[0] for f in files if ".." not in f.parts and ".dist-info" not in f.parts[0]} - {"__pycache__"}
    assert packages == {
        "gdask", "gdask_autoload.pth", "gdask_autoload.py", "gdask_autoload.start", "gdask_compat", "gdask_pickle", "gdask_token",
    }  # fmt: skip
    assert {f.name for f in files if ".." in f.parts} == {"gdask"}  # the binary, and no Dask config file
    assert not any("test" in str(f) or f.suffix == ".go" for f in files)


@installed
def test_description_example_runs(tmp_path: pathlib.Path) -> None:
    text = importlib.metadata.metadata("gdask")["Description"]
    (program,) = re.findall("```python\n(.*?)```", text, re.DOTALL)
    (tmp_path / "program.py").write_text(program)
    assert run(str(tmp_path / "program.py")).endswith("328350")


@pytest.mark.skipif(sys.platform != "linux", reason="other systems have other files")
def test_command_needs_no_libc(gdask_command: str) -> None:
    """A portable Linux wheel must not specify a dynamic loader, which would tie it to one C library."""
    with open(gdask_command, "rb") as f:
        elf = f.read(64)
        start, size, number = struct.unpack("<32xQ14xHH6x", elf)
        f.seek(start)
        headers = [struct.unpack("<I", f.read(size)[:4])[0] for _ in range(number)]
    interpreter = 3  # PT_INTERP
    assert headers and interpreter not in headers


def test_import_loads_few_modules() -> None:
    """Large, rarely needed modules are imported lazily."""
    loaded = "print(*{m.partition('.')[0] for m in sys.modules})"
    ours = set(run("-c", f"import sys; from gdask import Client, LocalCluster, SubprocessCluster; {loaded}").split())
    dasks = set(run("-c", f"import sys, distributed, distributed.deploy; {loaded}").split())
    standard = sys.stdlib_module_names | {m for m in ours if m.startswith("_sysconfigdata")}  # its name depends on the platform
    assert ours - dasks - standard == {"gdask", "gdask_compat", "gdask_pickle", "gdask_token"}


@pytest.fixture
def generated(tmp_path: pathlib.Path) -> pathlib.Path:
    """Create a directory with a module laid out as protoc generates it, without any __init__.py."""
    module = tmp_path / "generated" / "gdask" / "plugin" / "v1" / "plugin_pb2.py"
    module.parent.mkdir(parents=True)
    module.write_text("NAME = 'a generated module'\n")
    return tmp_path / "generated"


@pytest.mark.parametrize("start", [
    "sys.path.insert(0, directory); import gdask",
    "sys.path.append(directory); import gdask",
    "import gdask; sys.path.append(directory)",
])
def test_generated_modules_importable(generated: pathlib.Path, start: str) -> None:
    use = "from gdask.plugin.v1 import plugin_pb2; print(plugin_pb2.NAME, gdask.Client)"
    assert run("-c", f"import sys; directory = {str(generated)!r}; {start}; {use}") == f"a generated module {gdask.Client}"


def test_generated_packages_later_on_path(generated: pathlib.Path) -> None:
    """The directory must come later on sys.path, or its `__init__.py` would shadow the whole package."""
    for directory in ("gdask", "gdask/plugin", "gdask/plugin/v1"):
        (generated / directory / "__init__.py").touch()
    program = f"import sys; sys.path.append({str(generated)!r}); from gdask.plugin.v1 import plugin_pb2; print(plugin_pb2.NAME)"
    assert run("-c", program) == "a generated module"
