"""Refuse an installed gdask package that has another protocol version than the process that imports it.

In such a process, the package would get this release's gdask_compat and gdask_token instead of its own.
"""

from __future__ import annotations

import importlib
import sys

_MODULE = "gdask._protocol"


def require(version: int) -> None:
    """Make imports of another version's package fail. Tasks that never import it are not affected."""
    sys.meta_path.insert(0, _Check(version))


class _Check:
    """An import hook that finds nothing. Every version of the package imports one of its modules before it does anything else."""

    def __init__(self, version: int) -> None:
        self._version = version

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        if not name.startswith("gdask.") or name == _MODULE:
            return

        file = getattr(sys.modules.get("gdask"), "__file__", None)  # modules generated from the plugin contracts have none
        if file and (installed := _installed_version()) != self._version:
            advice = "upgrade that package" if installed < self._version else "upgrade the worker's gdask, or rebuild its plugin"
            raise ImportError(
                f"the gdask package at {file} has protocol version {installed}, but this process has version {self._version}; {advice}"
            )


def _installed_version() -> int:
    try:
        return int(importlib.import_module(_MODULE).VERSION)
    except ModuleNotFoundError:
        return 1
