"""Find the directories that hold a program's own code, and the modules in them that it imports."""

from __future__ import annotations

import functools
import os
import re
import site
import sys
import sysconfig
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from gdask_compat.importedcode import NEVER_COMPARED
from gdask_compat.importstatements import imports_in


def is_installed(path: Path) -> bool:
    """Return whether a path belongs to the standard library, the installed packages or their commands."""
    libraries, directories = _installation()
    text = str(path)
    return not {"site-packages", "dist-packages"}.isdisjoint(path.parts) or (text + os.sep).startswith(libraries) or text in directories


@functools.cache
def _installation() -> tuple[tuple[str, ...], set[str]]:
    """Return the prefixes of the standard library's files, and the directories of packages and commands."""
    base = {"base": sys.base_prefix, "platbase": sys.base_exec_prefix}
    libraries = [sysconfig.get_path("stdlib"), sysconfig.get_path("platstdlib", vars=base), os.path.join(sys.base_prefix, "DLLs")]
    directories = [*site.getsitepackages(), sysconfig.get_path("scripts")]
    return tuple(os.path.realpath(library) + os.sep for library in libraries), set(map(os.path.realpath, directories))


@functools.cache
def is_users(module: str) -> bool:
    """Return whether an imported module is the program's script or one of its own modules."""
    file = getattr(sys.modules.get(module), "__file__", None)
    is_gdask = module.partition(".")[0] in NEVER_COMPARED
    return module == "__main__" or (isinstance(file, str) and not is_gdask and not is_installed(Path(file).resolve()))


def first_entries(directory: Path, limit: int) -> list[Path]:
    """Return some entries of a directory that may hold millions, or none if it cannot be listed."""
    try:
        with os.scandir(directory) as entries:
            return [directory / entry.name for entry in islice(entries, limit)]
    except OSError:
        return []


def installed_names(root: Path) -> set[str]:
    """Return the entries of a directory that an installer put there, as with `pip install --target`."""
    records = (file.read_text(encoding="utf-8", errors="replace") for file in root.glob("*.dist-info/RECORD"))
    return {name for record in records for name in re.findall(r"(?m)^[^/,\n]+", record)}


def loaded_files() -> dict[str, str]:
    """Return the file of each module that this process has imported, without triggering lazy imports."""
    files = {}
    for name, module in sys.modules.copy().items():
        with suppress(AttributeError):
            if isinstance(file := object.__getattribute__(module, "__dict__").get("__file__"), str):
                files[name] = file
    return files


def imported_files(starts: Iterable[Path], roots: list[Path], mapped: dict[str, Path]) -> set[Path]:
    """Return the files that the import statements of `starts` lead to, including those in functions that have not run."""
    found: set[Path] = set()
    seen: set[tuple[Path | None, str]] = set()
    pending = list(starts)
    while pending:
        for package, name in set(_imports(pending.pop())) - seen:
            seen.add((package, name))
            places = [directory.joinpath(*name.split(".")) for directory in ([package] if package else roots)]
            for prefix, path in mapped.items():
                if not package and f"{name}.".startswith(f"{prefix}."):
                    places.append(path.joinpath(*name.removeprefix(prefix).split(".")))

            files = (file for place in places for file in (place / "__init__.py", Path(f"{place}.py"), place))
            file = next((file for file in files if file.suffix == ".py" and os.path.isfile(file)), None)
            if file and file not in found:
                found.add(file)
                pending.append(file)
    return found


def _imports(file: Path) -> Iterator[tuple[Path | None, str]]:
    """Yield the modules that a file may import, each with the directory that it is relative to, if any."""
    try:
        source = file.read_bytes()
    except OSError:
        return

    for name in imports_in(source):
        level = len(name) - len(name.lstrip("."))
        package = file.parents[min(level, len(file.parents)) - 1] if level else None
        parts = name[level:].split(".")
        yield from ((package, ".".join(parts[: i + 1])) for i in range(len(parts)))
