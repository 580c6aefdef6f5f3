"""Find the worker class that gdask's configuration or `gdask run` selects."""

from __future__ import annotations

import json
import os
import subprocess
import warnings
from collections.abc import Mapping
from typing import Any

from gdask import command, commandline, programinfo

BUILT_IN = ("subprocess", "threadpool", "python", "dask")

_TIMEOUT = 60  # seconds to wait for the command


def ask(arguments: list[str], options: Mapping[str, Any]) -> Any:
    """Run the command with the configuration of a worker that has these options, and return its JSON output or None."""
    file = None if isinstance(options.get("config"), Mapping) else options.get("config")  # a mapping is Dask configuration
    environment = os.environ | {name: str(value) for name, value in (options.get("env") or {}).items()} | programinfo.interpreter()
    words = [command.find(), *arguments, *commandline.flags({"config": file})]
    done = subprocess.run(words, env=environment, stdin=subprocess.DEVNULL, capture_output=True, check=False, timeout=_TIMEOUT)
    if done.returncode < 0:
        raise RuntimeError(f"`gdask {' '.join(arguments)}` was killed by signal {-done.returncode}")
    return json.loads(done.stdout or "null")


def find(options: Mapping[str, Any]) -> str | None:
    """Return the class that the configuration selects for workers with these options, and warn about classes that they will lack."""
    try:
        selected = ask(["python-worker-class"], options) or {}
    except (FileNotFoundError, PermissionError):  # the scheduler fails to start, and explains why
        return None

    if selected.get("warning"):
        warnings.warn(selected["warning"], stacklevel=2)

    of_run = class_of_run()
    if of_run and of_run != selected.get("class"):
        warnings.warn(
            f"this program starts its own cluster, whose tasks do not run under {of_run}, the worker class of `gdask run`; "
            f'call Client() without arguments to use the cluster of `gdask run`, or pass worker_class="{of_run}"', stacklevel=2)
    return selected.get("class") or None


def find_custom(options: Mapping[str, Any]) -> str | None:
    """Like `find`, but return None for a built-in class."""
    found = find(options)
    return None if found in BUILT_IN else found


def class_of_run() -> str | None:
    """Return the custom worker class of the `gdask run` that started this program, if any."""
    return os.environ.get("GDASK_PROGRAM_WORKER_CLASS")
