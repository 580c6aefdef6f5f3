"""Describe this program's interpreter, and list its files for workers that have no equivalent one."""

from __future__ import annotations

import importlib.util
import os
import platform
import re
import ssl
import subprocess
import sys
import sysconfig
from typing import Any

from gdask._code.installedfiles import Layers, version_key, walk

VERSION = f"{sys.version_info.major}.{sys.version_info.minor}"
NAME = f"python{VERSION}" + ("t" if sysconfig.get_config_var("Py_GIL_DISABLED") else "")
SITE = f"lib/{NAME}/site-packages"

# Parts of the standard library that some builds and minimal installations lack.
_OPTIONAL_MODULES = ("_bz2", "_ctypes", "_lzma", "_multiprocessing", "_sqlite3", "_ssl", "asyncio", "zlib", "zoneinfo")

_UNUSED = {"site-packages", "dist-packages", "sitecustomize.py", "test", "lib2to3/tests", "ensurepip", "idlelib", "turtledemo"}
_UNUSED_PREFIXES = ("config-", "lib-dynload/_test", "lib-dynload/_tkinter", "lib-dynload/nis.", "lib-dynload/_crypt.")

# These belong to the host's dynamic loader.
_GLIBC_LIBRARY = re.compile(r"ld[-.6]|lib(anl|c|dl|m|mvec|pthread|resolv|rt|util)\.so|libnsl\.so\.1")

# Wheels may assume that every host has these, but small images do not.
_WHEEL_LIBRARIES = ("libgcc_s.so.1", "libstdc++.so.6", "libz.so.1")

_TIME_ZONES = "/usr/share/zoneinfo"


def describe_platform() -> dict[str, Any]:
    """Return what a worker and its interpreter must have in common with this one. The names are Go's."""
    machine = platform.machine()
    return {
        "os": sys.platform,
        "arch": {"x86_64": "amd64", "aarch64": "arm64", "i686": "386", "armv7l": "arm"}.get(machine, machine),
        "libc": "glibc" if _has_glibc() else "musl" if sys.platform == "linux" else "",
        "name": NAME,
        "abi": sysconfig.get_config_var("EXT_SUFFIX"),
        "modules": [name for name in _OPTIONAL_MODULES if name in sys.modules or importlib.util.find_spec(name)],
    }


def add(layers: Layers) -> dict[str, Any] | None:
    """Add the interpreter and its shared libraries, and describe them. Return None if it cannot run elsewhere."""
    library = os.path.realpath(sysconfig.get_path("stdlib"))
    if not _has_glibc() or not os.path.isfile(f"{library}/os.py"):
        return None

    layer = f"Python {platform.python_version()}"
    layers.add(layer, f"bin/{NAME}", _executable(), "interpreter")

    extensions = []
    for path in walk(library, skip=_UNUSED):
        if path.startswith(_UNUSED_PREFIXES):
            continue
        layers.add(layer, f"{sys.platlibdir}/{NAME}/{path}", f"{library}/{path}", "interpreter")
        if path.endswith(".so"):
            extensions.append("./" + path)

    trace = _trace(library, [*extensions, *_WHEEL_LIBRARIES])
    for name, path in re.findall(r"^\t(?:(.+) => )?(/.+) \(0x", trace, re.MULTILINE):
        name = os.path.basename(name or path)
        if not _GLIBC_LIBRARY.match(name):
            layers.add(f"{layer} libraries", f"lib/{name}", os.path.realpath(path), "interpreter")

    defaults = ssl.get_default_verify_paths()
    return {"glibc": _newest_glibc(trace), "certificates": [defaults.openssl_cafile, defaults.openssl_capath]}


def add_time_zones(layers: Layers) -> None:
    """Add the system's time zones, unless a package has them. pandas needs them, and small images lack them."""
    if importlib.util.find_spec("tzdata") is None and os.path.isdir(_TIME_ZONES):
        root = os.path.realpath(_TIME_ZONES)
        for path in walk(root, skip=("posix", "right")):
            layers.add("time zones", f"share/zoneinfo/{path}", f"{root}/{path}")


def glibc_needed_by(directory: str, extensions: list[str]) -> str:
    """Return the glibc version that extension modules need, or "" if it is unknown."""
    if not _has_glibc():
        return ""

    trace = _trace(directory, ["./" + path for path in extensions])
    return _newest_glibc("".join(re.findall(r"^\t\./.*:\n((?:\t\t.*\n)+)", trace, re.MULTILINE)))


def _trace(directory: str, libraries: list[str]) -> str:
    """Return what `ldd -v` would print for the interpreter with libraries loaded, from one process that runs none of them."""
    env = {**os.environ, "LD_TRACE_LOADED_OBJECTS": "1", "LD_VERBOSE": "1", "LD_PRELOAD": " ".join(libraries), "LC_ALL": "C"}
    done = subprocess.run([_executable(), "-V"], cwd=directory, env=env, capture_output=True, check=False, timeout=120)
    return os.fsdecode(done.stdout)


def _newest_glibc(trace: str) -> str:
    # glibc's own libraries need each other's newest versions.
    needs = re.findall(r"^\t(\S.*):\n((?:\t\t.*\n)+)", trace, re.MULTILINE)
    if needs:
        trace = "".join(lines for path, lines in needs if not _GLIBC_LIBRARY.match(os.path.basename(path)))

    versions: list[str] = re.findall(r"\(GLIBC_(2\.\d+)", trace)
    return max(versions, key=version_key, default="")


def _executable() -> str:
    """Return the real interpreter, of which a virtual environment has a link or a copy."""
    installed = f"{sys.base_exec_prefix}/bin/{NAME}"
    return os.path.realpath(installed if os.path.exists(installed) else sys.executable)


def _has_glibc() -> bool:
    try:
        return bool(os.confstr("CS_GNU_LIBC_VERSION"))
    except (OSError, ValueError):
        return False
