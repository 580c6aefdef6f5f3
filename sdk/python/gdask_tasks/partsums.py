"""Fail a shuffle whose result would combine two runs of a part that differ.

Each task that divides a part reports a checksum of its rows and their destinations, whatever their order. The scheduler
compares it with the one from the task's earlier run; see core/scheduler/requests/data/splits.go.
"""

from __future__ import annotations

import re
import sys
import zlib
from collections.abc import Hashable, Mapping
from typing import TYPE_CHECKING, Any

from gdask_compat.columnnumbers import MIXER, of_column

if TYPE_CHECKING:
    from .processapi import ProcessAPI
    from .run import Run

BLOCK = 1 << 15  # rows whose hashes stay in the CPU's cache
MASK = (1 << 64) - 1

# Matches the names of the dividing tasks of task-based shuffles and broadcast joins, also if they are fused with earlier steps.
_DIVIDING = re.compile(r"group-.*shuffle|shuffle-group-|split-broadcastjoin")
_SCALARS = frozenset((type(None), bool, int, float, str, bytes))


def note_part(run: Run | None, part: Any) -> None:
    """Record the input of a P2P shuffle, which has a column of destinations. No output is read until the run has succeeded."""
    if run is not None and _is_pandas(part):
        run.part_sum = (run.part_sum or 0) + sum_of_rows(part)


def check(process: ProcessAPI, run: Run, result: Any) -> None:
    """Raise RuntimeError if a run has divided a part that must not take the place of the earlier one."""
    checksum = _sum_of_groups(run.key, result) if run.part_sum is None else run.part_sum
    if checksum is None:
        return

    reply = process.request("scheduler", {"op": "check_split", "key": run.key, "checksum": f"{checksum & MASK:x}"})
    if reply and reply["mixes_runs"]:
        raise RuntimeError(
            f"the input of shuffle task {run.key} was computed again and now differs, while results of its first run are in use, so "
            "rows could be lost and repeated. Derive random values from the row or a fixed seed, pass the time as an argument, and do "
            "not read data that changes; or release the results, and compute the whole shuffle again")


def _sum_of_groups(key: Any, groups: Mapping[Hashable, Any]) -> int | None:
    """Return a checksum of a task's result if it holds the rows of a part by destination."""
    if type(key) is not tuple or not _DIVIDING.search(str(key[0])):
        return None

    total = 0
    for destination, rows in groups.items():
        if _is_pandas(rows):
            own = sum_of_rows(rows)
        elif type(rows) is list and "shuffle-group-" in key[0]:  # of a bag
            own = sum(zlib.crc32(repr(_plain(row)).encode(errors="replace")) + 1 for row in rows)
        else:
            return None
        total += own * (2 * zlib.crc32(repr(_plain(destination)).encode()) + 1)
    return total


def _is_pandas(value: Any) -> bool:
    pandas = sys.modules.get("pandas")
    return pandas is not None and isinstance(value, (pandas.DataFrame, pandas.Series))


def _plain(value: Any) -> Any:
    """Return the parts of a value whose text is the same in every process."""
    if type(value) in (tuple, list):
        return list(map(_plain, value))
    if type(value) is dict:
        return list(map(_plain, value.items()))
    return value if type(value) in _SCALARS or type(value).__module__ in ("numpy", "datetime", "decimal", "uuid") else None


def sum_of_rows(frame: Any) -> int:
    """Return a checksum of a DataFrame or Series. An index counts only if it has a name, since others number the rows."""
    import numpy

    columns = [column for _, column in frame.items()] if frame.ndim == 2 else [frame]
    columns += [frame.index.get_level_values(i) for i, name in enumerate(frame.index.names) if name is not None]
    arrays = [numbers for column in columns for numbers in of_column(column)] if len(frame) else []

    mixer = numpy.uint64(MIXER)
    total = 0
    for start in range(0, len(frame), BLOCK):
        rows = numpy.ones(min(BLOCK, len(frame) - start), "u8")
        for numbers in arrays:
            rows += numbers[start : start + BLOCK]
            rows *= mixer
        rows ^= rows >> numpy.uint64(32)  # a plain sum would not notice two rows that trade values
        rows *= rows
        total += int(rows.sum())
    return total & MASK
