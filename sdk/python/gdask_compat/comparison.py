"""Find the definitions in which the installed Dask differs from all tested releases.

Parsing is slow, so the outcome is cached on disk.
"""

from __future__ import annotations

import hashlib
import json
import os
import tempfile
from collections.abc import Mapping
from contextlib import suppress

from gdask_compat.fingerprints import Code, Dependencies, Module, parse_module
from gdask_compat.installed import Files
from gdask_compat.recorded import FINGERPRINTS, MODULES, OVERRIDES
from gdask_compat.table import NEWEST, ONLY_CALLED, PARTS, module_of, parse_names, release_numbers

Changes = dict[str, list[str]]  # changed definitions by part


def changed_definitions() -> Changes | None:
    """Return the definitions that match no tested release, for each part that has some. Return None without source files."""
    try:
        files = Files()
        path = _cache_path(files)
        changes = _read_cache(path, files)
        if changes is None:
            code = code_of(files)
            changes = compare(code, OVERRIDES, FINGERPRINTS, NEWEST)
            _write_cache(path, files, sorted(code.modules), changes)
    except Exception:  # Dask may still run, for example from bytecode next to files that cannot be parsed
        return None
    return changes


def code_of(files: Files) -> Code:
    """Return the code in the files, apart from Dask's scheduler, which is large and which no part runs."""

    def load(module: str) -> Module | None:
        found = None if module == "distributed.scheduler" else files.read(module)
        return parse_module(module, *found) if found else None

    return Code(load)


def compare(code: Code, overrides: Mapping[str, tuple[str, str]], fingerprints: str, newest: str) -> Changes:
    """Return the definitions whose fingerprints appear in no release up to `newest`, for each part that has some."""
    rows = map(str.split, fingerprints.strip().splitlines())
    known = {(name, fingerprint) for name, fingerprint, release in rows if release_numbers(release) <= release_numbers(newest)}

    own = {
        name: code.unknown(dependencies_of(name, overrides), lambda symbol, fingerprint: (str(symbol), fingerprint) in known)
        for name, part in PARTS.items()
        if part.replaces
    }

    def changed(part: str) -> list[str]:
        return sorted({*own.get(part, ()), *(name for needed in PARTS[part].needs for name in changed(needed))})

    return {part: changed(part) for part in own if changed(part)}


def dependencies_of(part: str, overrides: Mapping[str, tuple[str, str]]) -> Dependencies:
    """Return the definitions that a part uses, given the methods that each part replaces and wraps."""
    replaced, wrapped = overrides.get(part, ("", ""))
    return Dependencies(
        replaced=[*replaced.split(), *paths_in(PARTS[part].replaces)],
        wrapped=wrapped.split(),
        called=paths_in(ONLY_CALLED + "".join(other.names for other in PARTS.values())),
    )


def paths_in(names: str) -> list[str]:
    """Convert names from the table's notation to "module:name"."""
    paths = ((module_of(owner), f"{owner}.{name}") for owner, name, _ in parse_names(names))
    return [f"{module}:{path.removeprefix(module + '.')}" for module, path in paths]


def _cache_path(files: Files) -> str:
    """Return a path that differs between installations, and between versions of gdask."""
    inputs = files.checksum(MODULES.split()), PARTS, ONLY_CALLED, OVERRIDES, FINGERPRINTS, NEWEST
    cache = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return os.path.join(cache, "gdask", "dask-changes", hashlib.sha256(repr(inputs).encode()).hexdigest()[:32] + ".json")


def _read_cache(path: str, files: Files) -> Changes | None:
    with suppress(OSError, ValueError, LookupError, TypeError, AttributeError), open(path, encoding="utf-8") as file:
        if hasattr(os, "geteuid") and os.fstat(file.fileno()).st_uid != os.geteuid():
            return None

        entry = json.load(file)
        if entry["checksum"] == _seal(files, entry["modules"], entry["changes"]):
            return dict(entry["changes"])
    return None


def _write_cache(path: str, files: Files, modules: list[str], changes: Changes) -> None:
    if not os.path.isabs(path):  # there is no home directory
        return

    with suppress(OSError):  # without a cache, each process compares the files itself
        directory = os.path.dirname(path)
        os.makedirs(os.path.dirname(directory), 0o700, exist_ok=True)
        os.makedirs(directory, 0o700, exist_ok=True)
        with tempfile.NamedTemporaryFile("w", encoding="utf-8", dir=directory, delete=False) as file:
            json.dump({"modules": modules, "changes": changes, "checksum": _seal(files, modules, changes)}, file)
        os.replace(file.name, path)


def _seal(files: Files, modules: list[str], changes: Changes) -> str:
    """Return a checksum of a cache entry and of all modules that it was computed from, which may include new ones."""
    return hashlib.sha256(json.dumps([files.checksum(modules), changes]).encode()).hexdigest()
