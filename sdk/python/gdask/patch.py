"""Makes programs that were written for Dask's scheduler start that of gdask, without a change."""

from __future__ import annotations

import importlib.util
import sys
from collections.abc import Sequence
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType

_on = False


def patch_dask() -> None:
    """Start gdask's scheduler wherever code of this process would start Dask's.

    This works for `LocalCluster`, `Client()`, `SubprocessCluster`, `SSHCluster`, `SpecCluster`, and for the classes that other packages
    build on them, such as dask-jobqueue's `SLURMCluster`. It does not matter whether they were imported before. Clusters that run already
    stay as they are. `unpatch_dask` ends it.

    The first three start workers of the class `python`, as the classes of gdask with those names do.
    """
    global _on
    _on = True
    if "distributed" in sys.modules:
        _replace_classes()
    elif not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Finder())


def unpatch_dask() -> None:
    """Start Dask's scheduler again where code says so. Clusters that run already stay as they are."""
    global _on
    _on = False


def is_patched() -> bool:
    """Whether `patch_dask` was called, and `unpatch_dask` was not called after it."""
    return _on


def _replace_classes() -> None:
    from gdask import replacements

    replacements.install()


class _Finder(MetaPathFinder):
    """Waits for the program to import `distributed`.

    Importing it earlier would take time from programs that do not need it, and Dask would read its settings before the program can change
    variables of the environment.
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
