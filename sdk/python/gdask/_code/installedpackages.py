"""List this program's installed packages, to send them to workers with one layer per distribution.

Files are named as in a virtual environment. The main site directory becomes lib/pythonX.Y/site-packages,
and any others keep their own directories, so that two versions of a package never mix.
"""

from __future__ import annotations

import csv
import glob
import os
import re
import site
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from gdask._code import installedconda, installedpython, secretfiles
from gdask._code.installedfiles import STARTUP_SUFFIXES, Layers, is_hidden, is_module, read_text, walk

_METADATA = (".dist-info", ".egg-info")

# These say where and how a distribution was installed, and can hold an index's credentials.
_INSTALLER_FILES = {"direct_url.json", "INSTALLER", "REQUESTED", "uv_build.json", "uv_cache.json", "installed-files.txt"}

_OLD_WHEEL_TAGS = {"1": "2_5", "2010": "2_12", "2014": "2_17"}


def describe(send: str, withheld: list[Path] | None = None) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    """Return the description of this Python, and the layers of packages and interpreter that `send` needs.

    Files that are left out because they may hold secrets are appended to `withheld`.
    """
    python: dict[str, Any] = {"version": installedpython.VERSION}
    if send != "environment":
        return python, []
    if os.name == "nt":
        raise NotImplementedError('send="environment" cannot send Windows packages, which no worker can run; use send="code"')

    layers = Layers()
    sites = _name_sites(_package_directories())
    python.update(installedpython.describe_platform())
    python["sites"] = [name for directory, name in sites.items() if _is_site(directory)]
    python["path"] = list(_search_path(sites))

    if installedconda.is_needed(sites):
        python["conda"] = installedconda.add(layers, sites)
    else:
        python["interpreter"] = installedpython.add(layers)
        installedpython.add_time_zones(layers)

    for directory, name in sites.items():
        _Site(directory, name, layers, [] if withheld is None else withheld).add()

    if layers.glibc:
        python["glibc"], python["glibc_for"] = layers.glibc
    return python, layers.result()


def _package_directories() -> list[str]:
    """Return the entries of sys.path that hold installed packages, in order of precedence."""
    entries = dict.fromkeys(os.path.realpath(entry) for entry in sys.path if os.path.isdir(entry or "."))
    sites = tuple(entry + "/" for entry in entries if _is_site(entry))

    def is_target(entry: str) -> bool:  # of `pip install --target`
        return bool(glob.glob(f"{glob.escape(entry)}/*.dist-info/RECORD"))

    # A directory in a site directory keeps its place there, since its packages may find their libraries by relative paths.
    return [entry for entry in entries if not entry.startswith(sites) and (_is_site(entry) or is_target(entry))]


def _is_site(directory: str) -> bool:
    return os.path.basename(directory) in ("site-packages", "dist-packages") or directory in map(os.path.realpath, site.getsitepackages())


def _name_sites(directories: list[str]) -> dict[str, str]:
    """Return the name that each site directory has on workers."""
    # Conda's packages find their libraries by relative paths, so its directory must be the main one.
    preferred = (installedconda.site_directory(), os.path.realpath(sysconfig.get_path("purelib")), *filter(_is_site, directories))
    main = next((directory for directory in preferred if directory in directories), None)

    return {
        directory: installedpython.SITE if directory == main else f"sites/{number}/{installedpython.SITE}"
        for number, directory in enumerate(directories)
    }


def _search_path(sites: dict[str, str]) -> Iterator[str]:
    """Yield the names of the entries of sys.path that are in a site directory."""
    for entry in dict.fromkeys(os.path.realpath(entry) for entry in sys.path):
        for directory, name in sites.items():
            if entry == directory or (entry.startswith(directory + "/") and _is_site(directory)):
                yield name + entry.removeprefix(directory)
                break


class _Site:
    """Assigns the files of a site directory to layers.

    It lists the files that exist rather than those that were installed, since users patch, add and delete them.
    """

    def __init__(self, directory: str, name: str, layers: Layers, withheld: list[Path]) -> None:
        self.directory = directory
        self.name = name
        self.layers = layers
        self.withheld = withheld
        self.is_site = _is_site(directory)
        self.owners: dict[str, str] = {}  # the layer of each recorded file
        self.top_owners: dict[str, str] = {}  # the layer of each top-level name, for distributions without a RECORD
        self.local: set[str] = set()  # layers that were built from a directory of the user's
        self.editable: set[str] = set()
        self.built_here: set[str] = set()  # layers whose tags do not say which glibc they need

    def add(self) -> None:
        entries = sorted(os.listdir(self.directory))
        for entry in entries:
            if entry.endswith(_METADATA):
                self._read_distribution(entry)

        # The rest of any other directory is the project's own, and may be large or private.
        others = set() if self.is_site else set(entries) - {path.partition("/")[0] for path in self.owners}
        files = list(walk(self.directory, self.owners, skip=others))
        recorded_directories = {path.rpartition("/")[0] for path in self.owners}
        importable = {path.partition("/")[0] for path in files if is_module(path)}
        extensions: dict[str, list[str]] = {}

        for path in files:
            layer = self.owners.get(path)
            if layer is None:
                layer = self._adopt(path, importable, recorded_directories)
            if layer is None or self._is_left_out(path, layer):
                continue

            source = f"{self.directory}/{path}"
            added = self.layers.add(layer, f"{self.name}/{path}", source)
            if added and path.endswith(".so") and layer in self.built_here:
                extensions.setdefault(layer, []).append(path)

        for layer, paths in extensions.items():
            self.layers.need_glibc(installedpython.glibc_needed_by(self.directory, paths), layer)

    def _read_distribution(self, metadata: str) -> None:
        layer = " ".join(metadata.rpartition(".")[0].split("-")[:2])
        self.top_owners[metadata] = layer
        self._read_tags(layer, read_text(f"{self.directory}/{metadata}/WHEEL"))

        origin = read_text(f"{self.directory}/{metadata}/direct_url.json")
        is_conda = read_text(f"{self.directory}/{metadata}/INSTALLER").startswith("conda")  # its origin is the build directory
        if '"dir_info"' in origin and not is_conda:
            self.local.add(layer)
        if re.search(r'"editable":\s*true', origin):
            self.editable.add(layer)

        record = read_text(f"{self.directory}/{metadata}/RECORD")
        if not record:
            for top in read_text(f"{self.directory}/{metadata}/top_level.txt").split():
                self.top_owners[top] = self.top_owners[top + ".py"] = layer
            return

        for row in csv.reader(record.splitlines()):
            if row and row[0].startswith("../"):
                self._add_outside(layer, row[0])
            elif row:
                self.owners[row[0]] = layer

        # The hashes of scripts depend on the environment's location. Apart from them, environments share the layer.
        if origin or "../" in record:
            self.owners[f"{metadata}/RECORD"] = f"{layer} record"

    def _read_tags(self, layer: str, wheel: str) -> None:
        tags = [_OLD_WHEEL_TAGS.get(tag, tag) for tag in re.findall(r"manylinux_?(2_\d+|2010|2014|1)_", wheel)]
        if tags:
            oldest = min(int(tag.partition("_")[2]) for tag in tags)
            self.layers.need_glibc(f"2.{oldest}", layer)
        else:
            self.built_here.add(layer)

    def _add_outside(self, layer: str, path: str) -> None:
        """Add a file that was installed elsewhere in the environment, such as an executable."""
        name = os.path.normpath(f"{self.name}/{path}")
        source = os.path.normpath(f"{self.directory}/{path}")
        if not self.is_site or not os.path.isfile(source):
            return
        if is_hidden(name) or name.endswith((".pyc", "bin/gdask")) or (layer in self.local and self._withhold(path)):
            return

        # A Python script names the client's interpreter.
        if "bin" in name.split("/") and re.match(r"#!.*(python|\n'''exec')", read_text(source, 512)):
            return
        self.layers.add(layer, name, source)

    def _adopt(self, path: str, importable: set[str], recorded_directories: set[str]) -> str | None:
        """Return the layer for a file that no RECORD lists, or None if it is not part of a package."""
        top = path.partition("/")[0]
        if top in self.top_owners:
            is_published = self.directory.startswith("/usr/lib")  # by a Linux distribution
            return self.top_owners[top] if is_published or not self._withhold(path) else None

        is_code = is_module(path) or (path == top and path.endswith((*STARTUP_SUFFIXES, ".egg")))
        is_resource = top in importable and top not in recorded_directories and not self._withhold(path)
        if not is_code and not is_resource:
            return None

        layer = f"{top} (unrecorded)"
        self.built_here.add(layer)
        return layer

    def _is_left_out(self, path: str, layer: str) -> bool:
        directory, _, name = path.rpartition("/")
        if directory.endswith(_METADATA):
            return name in _INSTALLER_FILES
        if layer in self.editable:  # its parts are sent as code, and its import hooks point to the client's disk
            return True
        if directory:
            return layer in self.local and self._withhold(path)

        # A .start file replaces the import lines of the .pth file with its name, and may need that file's directories.
        stem, suffix = os.path.splitext(name)
        return suffix in STARTUP_SUFFIXES and _names_other_directories(f"{self.directory}/{stem}.pth")

    def _withhold(self, path: str) -> bool:
        """Return whether to leave out a file that no index has published, and record it if it may hold secrets."""
        if is_module(path):
            return False

        is_secret = secretfiles.is_key(Path(path), b"") or secretfiles.in_resource(path, b"")
        if is_secret:
            self.withheld.append(Path(os.path.normpath(f"{self.directory}/{path}")))
        return is_secret or path.endswith(".ipynb")


def _names_other_directories(pth: str) -> bool:
    """Return whether a .pth file has a path that would mean something else on a worker."""
    lines = [line for line in read_text(pth).splitlines() if not line.startswith("#")]
    return any(os.path.normpath(line).startswith(("/", "..")) or re.search(r"addsitedir\(r?['\"]/", line) for line in lines)
