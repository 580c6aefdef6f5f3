"""The modules of gdask that use Dask, and the parts of gdask_compat's table that they belong to."""

from __future__ import annotations

import ast
import fnmatch
import pathlib

ROOT = pathlib.Path(__file__).parents[2]

# The parts that are checked before a module is used. The first match applies.
GUARDS = {
    "gdask.client": ["client startup", "in-process workers", "client weights"],
    "gdask.weight": ["client weights"],
    "gdask.keysalt": ["sent environments"],
    "gdask.sending": ["client startup", "in-process workers", "client weights", "reconnection"],
    "gdask.following": ["client startup", "in-process workers", "client weights", "reconnection"],
    "gdask.findscheduler": ["client startup"],
    "gdask.scopedrequests": ["client startup"],
    "gdask.versions": ["client startup"],
    "gdask.inprocess": ["in-process workers"],
    "gdask.directtcp": ["direct TCP"],
    "gdask.stream": ["direct TCP"],
    "gdask.forks": ["direct TCP"],
    "gdask.generations": ["reconnection"],
    "gdask.actorcalls": ["reconnection"],
    "gdask.pauses": ["reconnection"],
    "gdask.reconnect": ["reconnection"],
    "gdask.protocols": ["token authentication"],
    "gdask.shortcalls": ["short calls"],
    "gdask.runtimetasks": ["short calls"],
    "gdask.functions": ["short calls"],
    "gdask.futures": ["short calls"],
    "gdask.task*": ["short calls"],
    "gdask.graphs": ["short calls"],
    "gdask.shuffleplan": ["short calls", "shuffle plans"],
    "gdask.*": ["cluster managers"],
    "gdask_compat.*": ["reconnection"],
    "gdask_graph.*": ["graph reader"],
    "gdask_pickle.*": ["graph reader"],
    "gdask_tasks.crashsafequeues": ["reconnection"],
    "gdask_tasks.shards": ["batched shards"],
    "gdask_tasks.*": ["python workers"],
    "gdask_token.commplugins": ["token authentication", "in-process workers"],
    "gdask_token.*": ["token authentication"],
    "gdask_worker.returning": ["worker reconnection"],
    "gdask_worker.smallresults": ["small results"],
    "gdask_worker.unpickling": ["graph reader"],
    "gdask_worker.workers": ["reconnection", "python workers"],
    "gdask_worker.*": ["python workers"],
}
SOURCES = {
    f"{path.parent.name}.{path.stem}": ast.parse(path.read_text(encoding="utf-8"))
    for package in sorted({pattern.partition(".")[0] for pattern in GUARDS})
    for path in sorted((ROOT / package).glob("*.py"))
}


def guards_of(module: str) -> list[str]:
    return next(parts for pattern, parts in GUARDS.items() if fnmatch.fnmatch(module, pattern))


def is_dask(module: str | None) -> bool:
    return (module or "").partition(".")[0] in ("dask", "distributed")
