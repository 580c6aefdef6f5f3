"""Find the directories that hold a program's own code, and the modules in them that it imports."""

from __future__ import annotations

import importlib.util
import json
import os
import re
import site
import sys
import sysconfig
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

_IMPORT = re.compile(r"(?m)(?:^|[:;])[ \t]*(?:from[ \t]+([\w.]+)[ \t]+)?import[ \t]*(\([^)]*\)|(?<=[ \t])(?:\\\n|[^\n#;])+)")


def is_installed(path: Path) -> bool:
    """Return whether a path belongs to the standard library, the installed packages or their commands."""
    base = {"base": sys.base_prefix, "platbase": sys.base_exec_prefix}
    libraries = [sysconfig.get_path("stdlib"), sysconfig.get_path("platstdlib", vars=base), os.path.join(sys.base_prefix, "DLLs")]
    return (
        not {"site-packages", "dist-packages"}.isdisjoint(path.parts)
        or any(path.is_relative_to(os.path.realpath(library)) for library in libraries)
        or str(path) in map(os.path.realpath, [*site.getsitepackages(), sysconfig.get_path("scripts")])
    )


def editable_metadata(path: Iterable[Path]) -> Iterator[Path]:
    """Yield the .dist-info directories of editable packages."""
    for directory in filter(is_installed, path):
        for file in sorted(directory.glob("*.dist-info/direct_url.json")):
            with suppress(OSError, ValueError, KeyError, TypeError):
                if json.loads(file.read_bytes())["dir_info"]["editable"]:
                    yield file.parent


def mapped_modules(metadata: Iterable[Path], roots: list[Path]) -> dict[str, Path]:
    """Return the directory or file, by module name, of the editable packages that an import hook or a link provides."""
    found: dict[str, str] = {}
    for directory in metadata:
        names = [directory.name.partition("-")[0].lower()]
        with suppress(OSError):
            names = (directory / "top_level.txt").read_text(encoding="utf-8").split()
        for name in filter(str.isidentifier, names):
            with suppress(ImportError, ValueError):
                spec = importlib.util.find_spec(name)
                if spec and spec.origin and spec.has_location and not any(Path(spec.origin).parent.parent == root for root in roots):
                    found[name] = spec.origin

    for finder in sys.meta_path:
        module = getattr(finder, "__module__", "")
        if module.startswith("__editable__"):  # setuptools
            found.update(getattr(sys.modules.get(module), "MAPPING", {}))
        elif module == "editables.redirector":  # Hatch and PDM
            found.update(getattr(finder, "_redirections", {}))

    mapped = {}
    for name, location in sorted(found.items()):
        path = Path(location if os.path.exists(location) else f"{location}.py")
        path = (path.parent if path.name == "__init__.py" else path).resolve()
        if path.exists() and not is_installed(path) and path.parent / name not in (root / path.stem for root in roots):
            mapped[name] = path
    return mapped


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
        source = file.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return

    for origin, names in _IMPORT.findall(source):  # many times faster than parsing
        level = len(origin) - len(origin.lstrip("."))
        package = file.parents[min(level, len(file.parents)) - 1] if level else None
        for name in re.findall(r"[\w.]+|\*", re.sub(r"#.*|\bas\s+\w+", "", names)):
            parts = [part for part in f"{origin}.{name}".split(".") if part]
            yield from ((package, ".".join(parts[: i + 1])) for i in range(len(parts)))
