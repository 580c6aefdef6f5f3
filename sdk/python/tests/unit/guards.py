"""The modules of gdask that use Dask, and the parts of gdask_compat's table that they belong to."""

from __future__ import annotations

import ast
import fnmatch
import pathlib

ROOT = pathlib.Path(__file__).parents[2]

# The parts that are checked before a module is used. The first match applies.
GUARDS = {
    "gdask.client": ["client"],
    "gdask._adapter.findscheduler": ["client startup"],
    "gdask._adapter.startup": ["client startup"],
    "gdask._adapter.shuffleplan": ["shuffle plans"],
    "gdask._adapter.submissions": ["source frames", "client"],
    "gdask._adapter.*": ["client"],
    "gdask._fast.directtcp": ["direct TCP"],
    "gdask._fast.writing": ["direct TCP"],
    "gdask._fast.stream": ["direct TCP"],
    "gdask._fast.*": ["short calls"],
    "gdask._clusters.inprocess": ["in-process workers"],
    "gdask._clusters.protocols": ["token authentication"],
    "gdask._resume.*": ["resumable jobs", "client"],
    "gdask.*": ["cluster managers"],
    "gdask_compat.*": ["client"],
    "gdask_graph.*": ["graph reader"],
    "gdask_pickle.*": ["graph reader"],
    "gdask_tasks.crashsafequeues": ["client"],
    "gdask_tasks.shards": ["batched shards"],
    "gdask_tasks.*": ["python workers"],
    "gdask_token.commplugins": ["token authentication", "in-process workers"],
    "gdask_token.*": ["token authentication"],
    "gdask_worker.returning": ["worker reconnection"],
    "gdask_worker.smallresults": ["small results"],
    "gdask_worker.unpickling": ["graph reader"],
    "gdask_worker.workers": ["client", "python workers"],
    "gdask_worker.*": ["python workers"],
}
SOURCES = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts): ast.parse(path.read_text(encoding="utf-8"))
    for package in sorted({pattern.partition(".")[0] for pattern in GUARDS})
    for path in sorted((ROOT / package).rglob("*.py"))
}


def guards_of(module: str) -> list[str]:
    return next(parts for pattern, parts in GUARDS.items() if fnmatch.fnmatch(module, pattern))


def is_dask(module: str | None) -> bool:
    return (module or "").partition(".")[0] in ("dask", "distributed")
