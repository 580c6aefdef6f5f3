"""Let help() and type checkers see Dask's signature behind an override that takes *args and **kwargs."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any, TypeVar, cast

_Function = TypeVar("_Function", bound=Callable[..., Any])


def like(function: _Function) -> Callable[[Callable[..., Any]], _Function]:
    """Give an override the signature and documentation of Dask's function. With functools.wraps, Pyright would not bind self."""
    return cast(Any, functools.wraps(function, assigned=("__doc__",)))  # type: ignore[no-any-return]
