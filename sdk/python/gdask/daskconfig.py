"""Pass this program's Dask configuration to the processes it starts."""

from __future__ import annotations

import base64
import datetime
import json
import math
import os
from collections.abc import Mapping
from typing import Any

import dask.config


def environment(config: Mapping[str, Any] | None = None) -> dict[str, str]:
    """Return the environment for a child process.

    This is a copy of `os.environ` in which the variables that Dask read are replaced by the current
    values in `config`, or in `dask.config` by default.
    """
    read = ("DASK_DISTRIBUTED__", "DASK_TEMPORARY_DIRECTORY")
    variables = {name: value for name, value in os.environ.items() if not name.startswith(read)}
    files = dask.config.merge(*dask.config.collect_yaml(dask.config.paths))
    changed = _changed(config or dask.config.config, dask.config.merge(*dask.config.defaults), files)
    text = json.dumps(changed)
    variables["DASK_INTERNAL_INHERIT_CONFIG"] = base64.urlsafe_b64encode(text.encode()).decode()
    return variables


def _changed(config: Mapping[str, Any], defaults: Mapping[str, Any], files: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values that differ from the defaults or are set in files, which the child also reads."""
    changed = {}
    for name, value in config.items():
        default, in_files = _get(defaults, name), _get(files, name)
        if isinstance(value, Mapping):
            value = _changed(value, default if isinstance(default, Mapping) else {}, in_files if isinstance(in_files, Mapping) else {})
            if value:
                changed[name] = value
        elif in_files is not None or value != default:
            value = _plain(value)
            if value is not None:
                changed[name] = value
    return changed


def _get(config: Mapping[str, Any], name: str) -> Any:
    return config.get(name, config.get(name.replace("-", "_")))


def _plain(value: Any) -> Any:
    """Return a JSON-serializable form of the value, or None if it is only meaningful in this process."""
    if isinstance(value, float) and math.isinf(value):
        return "inf"  # as spelled in Dask's configuration files
    if isinstance(value, datetime.timedelta):
        return f"{value.total_seconds()}s"
    try:
        json.dumps(value)
    except (TypeError, ValueError):
        return None
    return value
