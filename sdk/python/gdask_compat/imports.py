"""Import Dask faster. A local cluster waits for that twice: in the program, and then in its workers."""

from __future__ import annotations

import builtins
import gc
import importlib.util
import os
import re
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from types import SimpleNamespace
from typing import Any

from gdask_compat.installed import is_tested_code

_FROZEN_BY_PYTHON = 1000  # Python 3.12 freezes a few hundred objects; more mean that the program has called gc.freeze
_DEFAULTS = (os.path.join("dask", "dask.yaml"), os.path.join("distributed", "distributed.yaml"))

# The imports that can wait, by the module that has them. NumPy cannot: unpickling imports its submodules in other
# threads, and it fails to load if two threads import different parts of it concurrently.
_DEFERRED = {
    "dask.widgets.widgets": ("jinja2", "jinja2.exceptions"),
    "distributed.preloading": ("click",),
    "distributed.versions": ("packaging.requirements",),
}

_stand_ins: list[_StandIn] = []


@contextmanager
def fast() -> Iterator[None]:
    """Speed up a block that imports `distributed`, unless it has been imported already."""
    with ExitStack() as stack:
        if "distributed" not in sys.modules:
            stack.enter_context(_without_collections())
            stack.enter_context(_with_libyaml())
            if is_tested_code() and os.environ.get("DASK_GDASK__SPEEDUPS", "").lower() not in ("false", "0"):  # dask.config is not loaded
                stack.enter_context(_deferring())
        yield


def _finish() -> None:
    """Import what `fast` has deferred. Names that are never called, such as exceptions, are resolved only here."""
    for stand_in in _stand_ins:
        with suppress(ImportError):  # Dask also works if an optional package is broken
            stand_in.resolve()


class _StandIn:
    """A module, or a name from it, in the globals of one Dask module. Its first use finishes all imports."""

    def __init__(self, importer: dict[str, Any], module: str, name: str = "") -> None:
        self._importer = importer
        self._module = module
        self._name = name
        _stand_ins.append(self)

    def resolve(self) -> Any:
        module = importlib.import_module(self._module)
        value = getattr(module, self._name) if self._name else module
        if self._importer.get(self._name or self._module) is self:  # unless a library has patched it
            self._importer[self._name or self._module] = value
        return value

    def __getattr__(self, name: str) -> Any:
        _finish()
        return getattr(self.resolve(), name)

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        _finish()
        return self.resolve()(*arguments, **keywords)


class _Requirement(str):
    """The version of Bokeh that Dask's dashboard needs, which is parsed when a dashboard asks."""

    def __getattr__(self, name: str) -> Any:
        from packaging.requirements import Requirement

        return getattr(Requirement(self), name)


@contextmanager
def _deferring() -> Iterator[None]:
    """Answer the imports in _DEFERRED with stand-ins. These never enter sys.modules, so other code gets the real modules."""
    original = builtins.__import__

    def import_later(name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0) -> Any:
        can_wait = isinstance(globals, dict) and name in _DEFERRED.get(globals.get("__name__", ""), ())
        if not can_wait or name in sys.modules or not importlib.util.find_spec(name.partition(".")[0]):
            return original(name, globals, locals, fromlist, level)
        if fromlist == ("Requirement",):
            return SimpleNamespace(Requirement=_Requirement)
        if fromlist:
            return SimpleNamespace(**{item: _StandIn(globals, name, item) for item in fromlist})
        return _StandIn(globals, name)

    builtins.__import__ = import_later
    try:
        yield
    finally:
        if builtins.__import__ is import_later:  # otherwise a library has wrapped it
            builtins.__import__ = original

    if hasattr(versions := sys.modules.get("distributed.versions"), "version"):
        vars(versions)["version"] = _version


def _version(package: str) -> str:
    """Like importlib.metadata.version, which parses a package's whole description and license as an email message."""
    from importlib import metadata

    distribution = metadata.distribution(package)
    found = re.search(r"(?m)^Version: (\S+)$", distribution.read_text("METADATA") or "")
    return found[1] if found else distribution.version


@contextmanager
def _without_collections() -> Iterator[None]:
    """Pause the garbage collector, which would take a tenth of the time and find almost nothing."""
    if not gc.isenabled() or gc.get_freeze_count() > _FROZEN_BY_PYTHON:
        yield
        return

    gc.disable()
    try:
        yield
    finally:
        # Move the new objects to the oldest generation, or the next collections would catch up on them.
        gc.freeze()
        gc.unfreeze()
        gc.enable()


@contextmanager
def _with_libyaml() -> Iterator[None]:
    """Parse Dask's two files of defaults in C. Dask uses the parser in Python, which takes another tenth of the time."""
    try:
        import yaml
        from yaml import CSafeLoader
    except ImportError:  # PyYAML was built without libyaml
        yield
        return

    original = yaml.safe_load

    def safe_load(stream: Any) -> Any:
        if str(getattr(stream, "name", "")).endswith(_DEFAULTS):
            return yaml.load(stream, CSafeLoader)
        return original(stream)

    yaml.safe_load = safe_load
    try:
        yield
    finally:
        yaml.safe_load = original
