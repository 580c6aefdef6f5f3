"""Recognize the source files of a tested Dask release by their checksum, whatever its version number.

Every process does this at startup, so it must be fast.
"""

from __future__ import annotations

import functools
import hashlib
import importlib.machinery
import importlib.util
import os
import zlib
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from gdask_compat.recorded import CHECKSUMS, MODULES
from gdask_compat.table import NEWEST, release_numbers


class NoSourceError(Exception):
    """A module is installed without its source file."""


class Files:
    """The source files of dask and distributed: the installed ones, or those in the directories `path`."""

    def __init__(self, path: list[str] | None = None) -> None:
        self._specs = {
            name: importlib.machinery.PathFinder.find_spec(name, path) if path else importlib.util.find_spec(name)
            for name in ("dask", "distributed")
        }
        self.read = functools.cache(self._read)  # a checksum must describe what was parsed, even during an upgrade

    def checksum(self, modules: Iterable[str]) -> str:
        """Return a checksum of the source code of modules."""
        total = hashlib.sha256()
        for module in modules:
            source, is_package = self.read(module) or (b"", None)
            total.update(f"{module} {is_package} {len(source)} {zlib.crc32(source)}\n".encode())  # eight times as fast as SHA-256
        return total.hexdigest()[:32]

    def _read(self, module: str) -> tuple[bytes, bool] | None:
        """Return a module's source and whether it is a package, or None if it does not exist."""
        package, *names = module.split(".")
        spec: Any = self._specs[package]
        if spec is None or not spec.submodule_search_locations or not hasattr(spec.loader, "get_data"):
            raise NoSourceError(module)

        base = os.path.join(next(iter(spec.submodule_search_locations)), *names)
        for suffix in (".py", ".pyc"):
            for path, is_package in (base + suffix, False), (os.path.join(base, "__init__" + suffix), True):
                with suppress(OSError):
                    source = spec.loader.get_data(path)  # also reads ZIP files
                    if suffix == ".pyc":
                        raise NoSourceError(module)
                    return source, is_package

        if not names:
            raise NoSourceError(module)
        return None


@functools.cache
def is_tested_code() -> bool:
    """Return whether the modules that gdask relies on are those of a tested release. This imports none of them."""
    try:
        release = CHECKSUMS.get(Files().checksum(MODULES.split()))
    except (NoSourceError, ValueError):  # ValueError: a module without a spec
        return False
    return release is not None and release_numbers(release) <= release_numbers(NEWEST)
