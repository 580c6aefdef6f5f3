"""Make sure that a scheduler consults the admission plugins that the program or gdask's configuration selects."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from gdask import configuredclass


def flag(names: str | Sequence[str] | None) -> Sequence[str] | None:
    """Return the value of the `admission` keyword as flag values. An empty one overrides the configuration with no plugins."""
    if names is None:
        return None
    return [names if isinstance(names, str) else ",".join(names)]


def find(config: object = None) -> str:
    """Return the plugins that gdask's configuration selects, with the file `config` if given, or "" if there are none."""
    try:
        selected = configuredclass.ask(["python-worker-class"], {"config": config}) or {}
    except (FileNotFoundError, PermissionError):  # without the command, there is no configuration to speak of
        return ""
    return str(selected.get("admission") or "")


def refuse(reason: str) -> None:
    """Raise RuntimeError if gdask's configuration selects plugins. `reason` says why they cannot apply, and what to do."""
    if selected := find():
        raise RuntimeError(f"gdask's configuration selects admission plugin {selected}, but {reason}")


def scheduler_options(names: str | Sequence[str] | None, workers: Mapping[str, Any], scheduler: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return the scheduler's options for a cluster with these `admission`, worker and scheduler keywords.

    `config` and `plugin_dir` are otherwise only for workers, but a scheduler with admission plugins needs them too.
    """
    own = dict(scheduler or {})
    if names is not None:
        own["admission"] = names

    shared = {name: workers[name] for name in ("config", "plugin_dir") if workers.get(name) and not isinstance(workers[name], Mapping)}
    if shared and (own.get("admission") or find(shared.get("config"))):
        return shared | own
    return own
