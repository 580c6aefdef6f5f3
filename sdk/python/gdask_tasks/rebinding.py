"""Move this process to another version of the sent code, provided that it has used none of the files that differ."""

from __future__ import annotations

import _imp
import filecmp
import os
import re
import traceback
from pathlib import Path
from typing import TYPE_CHECKING, Any

import distributed
import psutil

from gdask_program import profile
from gdask_program.host import exit_now
from gdask_worker import taskclient

from . import codeidentity, earlierruns, editroutes, sentenvironment, sentfiles

if TYPE_CHECKING:
    from .importreports import Reporter
    from .processapi import ProcessAPI

ENVIRONMENT = "GDASK_PYTHON_WORKER_ENVIRONMENT"

# Code that lists or runs Python files without importing them may remember where the earlier version is.
_USES_FILES = re.compile(rb"""\.py["']|sys\.path|pkgutil""")


def rebind(process: ProcessAPI, imports: Reporter, request: dict[str, Any]) -> dict[str, Any]:
    """Handle the request "rebind"; see sdk/programhost/CONTRACT.md."""
    if sentenvironment.loaded_file():
        return {"declined": "it may have imported an edited module"}
    changed = _changed_paths(sentenvironment.root, request["root"])

    _imp.acquire_lock()  # every search for a module takes this lock, so none can come between the check and the move
    try:
        is_busy = _is_busy(process, request["running"] or ())  # first, or an import could finish between the two checks
        if reason := _find_obstacle(changed) or editroutes.find_obstacle(process, changed):
            return {"declined": reason}
        if is_busy:
            return {"later": True}

        try:
            earlierruns.record(process, os.environ[ENVIRONMENT], changed)
            sentenvironment.move_to(request["root"], changed)
            _change_identity(request["environment"])
            imports.environment_changed()
        except Exception as e:  # tasks would get a mixture of both versions
            exit_now(f"failed to move to the edited code: {e!r}")
    finally:
        _imp.release_lock()
    return {}


def _changed_paths(old: str, new: str) -> list[str]:
    """Return the relative paths of what was added, removed or edited, parents first. Directories end with a separator."""
    before = set(sentenvironment.paths_in(old))
    after = set(sentenvironment.paths_in(new))
    changed = before ^ after

    for path in before & after:
        pair = os.path.join(old, path), os.path.join(new, path)
        is_same = path.endswith(os.sep) or os.path.samefile(*pair) or filecmp.cmp(*pair, shallow=False)
        if not is_same:
            changed.add(path)
    return sorted(changed)


def _find_obstacle(changed: list[str]) -> str:
    """Return why this process may behave differently from a new one, or ""."""
    loaded = sentenvironment.loaded_files()
    hashed = set(map(sentenvironment.relative, codeidentity.hashed_files.copy()))

    for path in changed:
        name = os.path.basename(path)
        if not path.endswith((".py", os.sep)):
            return f"{name} has changed, and it may have read that file"
        if module := loaded.get(path) or sentenvironment.searched_module(path):
            return f"it has imported module {module}"
        if path in hashed:
            return f"{name} is part of a task's fingerprint"
        if sentenvironment.copy and sentfiles.was_written(os.path.join(sentenvironment.copy, path)):
            return f"a task has written {name}"

    for path, module in loaded.items():
        source = Path(sentenvironment.root, path)
        if not sentenvironment.is_own(module) and source.suffix == ".py" and source.exists() and _USES_FILES.search(source.read_bytes()):
            return f"module {module} may use Python files by path"

    # A pool of processes would run later tasks' functions with the earlier code.
    for child in psutil.Process().children():
        if child.status() != psutil.STATUS_ZOMBIE and "resource_tracker" not in " ".join(child.cmdline()):
            return f"its subprocess {child.pid} may have imported the earlier code"
    return ""


def _is_busy(process: ProcessAPI, assigned: tuple[Any, ...]) -> bool:
    """Return whether some task still needs the current version in order to start."""
    running = {run.key for run in list(process.running.values())}
    if not running.issuperset(assigned):
        return True

    # Once a later task had imported a changed module, nested tasks would wait for a restart, and that for their parent.
    futures = (future for client in _task_clients() for future in list(client.futures.values()))
    if running and any(future.status == "pending" for future in futures):
        return True

    # Unpickling imports a task's modules, and is complete only when its function is called.
    if any(run.caller is None for run in list(process.running.values())):
        return True

    # A module that has been found may not be in sys.modules yet.
    frames = (frame for top in profile.current_frames().values() for frame, _ in traceback.walk_stack(top))
    return any(frame.f_code.co_filename == "<frozen importlib._bootstrap>" for frame in frames)


def _task_clients() -> list[Any]:
    """Return the clients that have inherited this process's environment."""
    clients: list[Any] = [client for client in list(distributed.Client._instances) if hasattr(client, "_gdask")]
    return [client for client in clients if client._gdask.code.environment == os.environ[ENVIRONMENT]]


def _change_identity(environment: str) -> None:
    """Give later tasks the tokens of an environment, and send nested tasks to it."""
    for client in _task_clients():
        client._gdask.code.environment = environment
        client._gdask.code.salt = environment

    os.environ[ENVIRONMENT] = environment
    taskclient.salt_tokens(earlierruns.environment)
