"""Keep an error about a client's or a cluster's arguments from being buried under the frames of gdask and Dask."""

from __future__ import annotations

import sys
import traceback
from collections.abc import Iterator
from types import TracebackType

_LIBRARIES = frozenset({"gdask", "gdask_compat", "gdask_token", "dask", "distributed", "tornado", *sys.stdlib_module_names})


class _Shortener:
    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, frames: TracebackType | None) -> None:
        if not isinstance(error, (TypeError, ValueError, RuntimeError, OSError)) or sys.flags.dev_mode:
            return

        chain = list(_chain(error))
        if any(_has_other_frames(link) for link in chain):  # such as a preload's, whose author needs them
            return
        for link in chain:
            link.__traceback__ = None
        if error.__context__ and not _has_other_frames(error.__context__):  # one that the program is handling stays
            error.__suppress_context__ = True
        raise error


shortened = _Shortener()
"""A context manager that leaves only the program's own frames, unless the error passed through other code than ours."""


def _chain(error: BaseException | None) -> Iterator[BaseException]:
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__


def _has_other_frames(error: BaseException) -> bool:
    modules = (str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_tb(error.__traceback__))
    return any(module.partition(".")[0] not in _LIBRARIES for module in modules)
