"""Convert Python values to arguments and environment variables for the gdask command."""

from __future__ import annotations

import datetime
import difflib
import json
import math
import os
from collections.abc import Iterable, Mapping
from typing import Any


def flags(values: Mapping[str, Any]) -> list[str]:
    """Convert a mapping of flags to arguments. Empty values are omitted, and a list repeats its flag."""
    return [f"--{flag}={text}" for flag, value in values.items() for text in _texts(value)]


def name_list(names: str | Iterable[str] | None) -> list[str] | None:
    """Return names as the value of a flag. Unlike other empty values, an empty list overrides the configuration."""
    if names is None:
        return None
    return [names if isinstance(names, str) else ",".join(names)]


def variables(values: Mapping[str, Any]) -> dict[str, str]:
    """Convert configuration keys to environment variables, which unlike arguments are hidden from other users."""
    names = {key: "GDASK_" + key.upper().replace(".", "__").replace("-", "_") for key in values}
    return {names[key]: _text(value) for key, value in values.items() if value is not None}


def check_keyword(owner: str, name: str, known: Iterable[str]) -> None:
    """Raise TypeError if `name` is not one of the keyword arguments that `owner` accepts."""
    known = list(known)
    if name not in known:
        near = difflib.get_close_matches(name, known, 1)
        raise TypeError(f"{owner} got an unexpected keyword argument {name!r}" + (f"; did you mean {near[0]!r}?" if near else ""))


def _texts(value: Any) -> Iterable[str]:
    """Format a value as flag values, one per item if it is a list."""
    if value is None or value == "":
        return []
    if isinstance(value, (list, tuple)):
        return [_text(each) for each in value]
    return [_text(value)]


def _text(value: Any) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, datetime.timedelta):
        return f"{value.total_seconds()}s"
    if isinstance(value, float) and math.isinf(value):
        return "inf"
    if isinstance(value, (list, tuple, set, dict)):
        return json.dumps(sorted(value) if isinstance(value, set) else value)
    return os.fspath(value) if isinstance(value, os.PathLike) else str(value)
