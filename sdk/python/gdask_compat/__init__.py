"""Check that the installed Dask has the private names that gdask relies on.

table.py divides gdask's Python code into parts, and lists the names that each part needs. Code asks
`usable(part)` before it imports or touches them, and otherwise leaves the work to Dask.

Worker processes load the copy of this package that is embedded in the command, even if their
environment has another version of the wheel. The wheel's modules then use that copy too, so keep
the signatures of these functions and the names of the parts stable.
"""

from __future__ import annotations

import functools
import importlib
import inspect
import multiprocessing
import re
import threading
import warnings
from collections.abc import Iterable, Iterator
from typing import Any

from gdask_compat.table import NEWEST, OLDEST, PARTS

ACCEPT = "DASK_GDASK__ACCEPT_DASK"  # sets gdask.accept-dask in dask.config: the newest release to treat as tested
PREFIX = "gdask does not fully support "  # begins every warning, so that clients recognize workers' warnings

_reported: set[str] = set()
_reporting = threading.Lock()


def usable(part: str) -> bool:
    """Return whether a part works with the installed Dask. If not, warn of the reason, once per process."""
    message = problem(part)
    if message and not _imports_main() and is_new(message):
        warnings.warn(message, stacklevel=2)
    return not message


def require(part: str, alternative: str) -> None:
    """Check a part that the user asked for. Raise ImportError on a mismatch, but only warn of an untested release."""
    if message := _mismatch(part):
        raise ImportError(f"{message} {alternative}")
    usable(part)


def problem(part: str) -> str:
    """Return why a part is off, or "" if it is usable. This never warns."""
    if part not in PARTS:
        return f"{PREFIX}mixing versions of itself, so {part!r} is off; install the version of the package that `gdask version` prints"
    return (not PARTS[part].essential and _untested()) or _mismatch(part)


def is_new(message: str) -> bool:
    """Record a warning, and return whether this is its first occurrence in this process."""
    with _reporting:
        new = message not in _reported
        _reported.add(message)
    return new


def _imports_main() -> bool:
    """Return whether this worker process is importing the main module of a program, which has already warned."""
    return getattr(multiprocessing.current_process(), "_inheriting", False)


@functools.cache
def _untested() -> str:
    import dask.config

    newest = max(_numbers(NEWEST), _numbers(str(dask.config.get("gdask.accept-dask", ""))))
    releases = _releases().values()
    if all(_numbers(OLDEST) <= _numbers(release) <= newest for release in releases):
        return ""

    effects = _effects(name for name, part in PARTS.items() if not part.essential)
    accept = f", or set {ACCEPT}={max(releases, key=_numbers)} to use the faster code anyway" * (max(map(_numbers, releases)) > newest)
    return (
        f"{PREFIX}{_installed()}: it was tested with {OLDEST} to {NEWEST}. Dask's own code is used instead, so {effects}. "
        f"Upgrade gdask, or install dask=={NEWEST} and distributed=={NEWEST}{accept}."
    )


@functools.cache
def _mismatch(part: str) -> str:
    for owner, name, parameters in entries(part):
        if difference := _difference(owner, name, parameters):
            affected = [other for other in PARTS if any(e[:2] == (owner, name) and _difference(*e) for e in entries(other))]
            return (
                f"{PREFIX}{_installed()}: {owner}.{name} {difference}. As a result, {_effects(affected)}. "
                f"Upgrade gdask, or install dask=={NEWEST} and distributed=={NEWEST}."
            )
    return ""


def _effects(parts: Iterable[str]) -> str:
    return "; ".join(dict.fromkeys(effect for part in parts for effect in PARTS[part].without.split("; ")))


def entries(part: str) -> Iterator[tuple[str, str, str | None]]:
    """Yield the owner, name and parameters of everything that a part needs, directly or through other parts."""
    for needed in PARTS[part].needs:
        yield from entries(needed)
    _, *sections = re.split(r"([\w.]+):", PARTS[part].names)
    for owner, names in zip(sections[::2], sections[1::2]):
        for match in re.finditer(r"(\w+)(?:\(([^)]*)\))?", names):
            yield owner, match[1], match[2]


def find(owner: str) -> Any:
    """Import a module, or a class if the last component is capitalized."""
    module, _, name = owner.rpartition(".")
    return getattr(importlib.import_module(module), name) if name.lstrip("_")[0].isupper() else importlib.import_module(owner)


def _difference(owner: str, name: str, parameters: str | None) -> str:
    try:
        found = find(owner)
        if parameters is None:
            return "" if hasattr(found, name) or _is_instance_attribute(found, name) else "is missing"
        signature = inspect.signature(getattr(found, name))
    except (ImportError, AttributeError):
        return "is missing"
    except (TypeError, ValueError):
        return "is not a function"

    stars: dict[Any, str] = {inspect.Parameter.VAR_POSITIONAL: "*", inspect.Parameter.VAR_KEYWORD: "**"}
    actual = [stars.get(p.kind, "") + p.name for p in signature.parameters.values() if p.name != "self"]
    expected = [p.rstrip("?") for p in parameters.replace(",", " ").split() if not p.endswith("?") or p[:-1] in actual]
    return "" if actual == expected else f"takes ({', '.join(actual)}) instead of ({', '.join(expected)})"


def _is_instance_attribute(owner: Any, name: str) -> bool:
    """Return whether a class declares an attribute or its methods use it, without creating an instance."""
    for cls in getattr(owner, "__mro__", ()):
        functions = (inspect.unwrap(member) for member in vars(cls).values() if inspect.isfunction(member))
        if name in getattr(cls, "__dataclass_fields__", ()) or any(name in function.__code__.co_names for function in functions):
            return True
    return False


def _releases() -> dict[str, str]:
    return {name: importlib.import_module(name).__version__ for name in ("dask", "distributed")}


def _installed() -> str:
    return " with ".join(f"{name} {release}" for name, release in _releases().items())


def _numbers(release: str) -> tuple[int, ...]:
    """Return the year, month and patch number of a release such as "2026.7.1+3.gabc", or () if it has none."""
    match = re.match(r"(\d+)\.(\d+)\.(\d+)", release)
    return tuple(map(int, match.groups())) if match else ()
