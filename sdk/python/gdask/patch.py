"""Make unmodified Dask programs start a gdask scheduler."""

from __future__ import annotations

import importlib.util
import sys
from collections.abc import Sequence
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType

_enabled = False


def patch_dask() -> None:
    """Start a gdask scheduler wherever this process would start a Dask scheduler.

    This applies to `LocalCluster`, `Client()`, `SubprocessCluster`, `SSHCluster`, `SpecCluster`,
    and their subclasses in other packages, such as dask-jobqueue's `SLURMCluster`, even if they
    were imported earlier. Running clusters are not affected. Call `unpatch_dask` to undo the patch.

    The first three also start workers of the `python` class, like the gdask classes of the same
    names. On Windows, Dask's scheduler and workers are started, with a warning.
    """
    global _enabled
    _enabled = True
    if "distributed" in sys.modules:
        _replace_classes()
    elif not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Finder())


def unpatch_dask() -> None:
    """Undo `patch_dask`. Running clusters are not affected."""
    global _enabled
    _enabled = False


def is_patched() -> bool:
    """Return whether `patch_dask` is in effect."""
    return _enabled


def _replace_classes() -> None:
    import gdask_compat
    from gdask_pickle import lazyimports

    lazyimports.install()
    if gdask_compat.usable("cluster managers"):
        from gdask import replacements

        replacements.install(is_patched)


class _Finder(MetaPathFinder):
    """An import hook that applies the patch when the program imports `distributed`.

    Importing it eagerly would slow down programs that do not use it, and would make Dask read its
    configuration before the program has a chance to set environment variables.
    """

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name != "distributed":
            return None

        sys.meta_path.remove(self)
        spec = importlib.util.find_spec(name)
        if spec and spec.loader:
            execute = spec.loader.exec_module

            def execute_and_replace(module: ModuleType) -> None:
                execute(module)
                _replace_classes()

            spec.loader.exec_module = execute_and_replace  # type: ignore[method-assign]
        return spec
