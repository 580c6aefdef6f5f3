"""Predict whether running tasks and actors can reach an edited module, so that the edit waits for them.

A miss costs a second run or a warning; see earlierruns.py.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from distributed.protocol import pickle as dask_pickle

from . import codeidentity, sentenvironment

if TYPE_CHECKING:
    from .processapi import ProcessAPI

_PICKLED_STRING = re.compile(rb"(?s)\x8c(.)([ -~]+)")  # SHORT_BINUNICODE and its length

_RUNS_ANY_CODE = re.compile(
    rb"(?m)\b(?:importlib|__import__|runpy)\b|^exec$|\bexec\("  # without naming it
    rb"|\b(?:subprocess|multiprocessing|joblib|get_client|worker_client)\b|(?:^|\bos\.)(?:system|popen)\b"  # where it is not watched
    rb"|\bThread\b|PoolExecutor\b"
)


def find_obstacle(process: ProcessAPI, changed: list[str]) -> str:
    """Return how a running task or an actor may yet reach a changed module, or ""."""
    runs = list(process.running.values())
    if not runs and not process.values.actors:
        return ""

    pickles = [frame for run in runs for frame in run._frames[1:]]
    try:
        pickles += [dask_pickle.dumps(type(process.values.by_handle.get(handle))) for handle in list(process.values.actors)]
    except Exception as e:
        return f"the code of an actor cannot be examined: {e!r}"

    strings = _strings_in(pickles)
    if match := _RUNS_ANY_CODE.search("\n".join(strings).encode()):
        return f"a task or actor may run any module through {match[0].decode()}"

    # Actors and inputs can lead to any loaded module.
    if process.values.actors or any(run._message.get("inputs") for run in runs):
        strings.update(sentenvironment.loaded_files().values())
    return find_route(strings, set(changed))


def _strings_in(pickles: Iterable[Any]) -> set[str]:
    matches = (match for data in pickles for match in _PICKLED_STRING.finditer(data))
    return {match[2].decode() for match in matches if len(match[2]) == ord(match[1])}


def find_route(strings: set[str], changed: set[str]) -> str:
    """Return how the modules that some strings name can lead to a changed one, or ""."""
    words = set(codeidentity.words_in(strings))
    loaded = sentenvironment.loaded_files()

    # A script's functions name its file, but are pickled by value.
    scripts = set(map(os.path.basename, strings))
    sources = (path for path in changed.union(sentenvironment.paths_in(sentenvironment.root)) if path.endswith(".py"))
    modules = sentenvironment.modules_at(path for path in sources if path in loaded or os.path.basename(path) not in scripts)
    remaining = {(path, name) for path, name in modules if not sentenvironment.is_own(name)}

    while reached := {(path, name) for path, name in remaining if words.issuperset(name.split("."))}:
        remaining -= reached
        for path, name in reached:
            if path in changed:
                return f"a task or actor may still import module {name}"

            source = Path(sentenvironment.root, path).read_bytes()
            if _RUNS_ANY_CODE.search(source):
                return f"a task or actor may run any module through module {name}"
            words |= codeidentity.words_of_source(source)
    return ""
