"""Import Dask faster. A local cluster waits for that twice: in the program, and then in its workers."""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

_FROZEN_BY_PYTHON = 1000  # Python 3.12 freezes a few hundred objects; more mean that the program has called gc.freeze
_DEFAULTS = (os.path.join("dask", "dask.yaml"), os.path.join("distributed", "distributed.yaml"))


@contextmanager
def fast() -> Iterator[None]:
    """Speed up a block that imports `distributed`, unless it has been imported already."""
    with ExitStack() as stack:
        if "distributed" not in sys.modules:
            stack.enter_context(_without_collections())
            stack.enter_context(_with_libyaml())
        yield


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
