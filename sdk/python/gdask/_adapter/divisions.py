"""Make dataframes forget the partition boundaries that Dask has computed from their data.

`set_index`, `sort_values` and `repartition(partition_size=...)` compute their boundaries before the result. Dask remembers them
both in the expression and under a token, and assumes that the two agree. With another salt, the optimizer computes them again,
from another random sample and perhaps from other data. `loc` would then select the new partitions by the old boundaries.
"""

from __future__ import annotations

import functools
import sys
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from gdask import notices

_PACKAGE = "dask.dataframe.dask_expr"

# The module, the class and the cache of each expression that looks at the data.
_MEASURING = (("_shuffle", "BaseSetIndexSortValues", "divisions_lru"), ("_repartition", "RepartitionSize", "mem_usages_lru"))
_KEPT = ("_name", "_meta")  # cached properties that do not depend on the boundaries


def forget() -> None:
    """Have the boundaries computed again when they are next needed. Persisted dataframes keep theirs."""
    if not hasattr(sys.modules.get("dask.dataframe"), "DataFrame"):  # not imported, or not completely
        return

    try:
        _forget_boundaries()
    except (KeyError, AttributeError) as e:  # these are Dask's private names
        notices.warn(f"cannot update dataframes' divisions with this Dask release ({e!r}); create sorted dataframes again")


def _forget_boundaries() -> None:
    pending = []
    for module, name, cache in _MEASURING:
        _imported(module, cache).clear()
        pending += _instances(_imported(module, name))
    if not pending:
        return

    dependents = defaultdict(list)
    for expr in _instances(_imported("_expr", "Expr")):
        for dependency in expr.dependencies():
            dependents[id(dependency)].append(expr)

    while pending:
        expr = pending.pop()
        pending += dependents.pop(id(expr), ())
        for name in list(vars(expr)):
            if name not in _KEPT and isinstance(getattr(type(expr), name, None), functools.cached_property):
                vars(expr).pop(name, None)


def _imported(module: str, name: str) -> Any:
    return getattr(sys.modules[f"{_PACKAGE}.{module}"], name)


def _instances(base: type) -> list[Any]:
    """Return the live expressions of a class. Dask registers them in their own class or in one of its bases."""
    registries = {id(registry): registry for cls in _family(base) if (registry := getattr(cls, "_instances", None))}
    found = (reference() for registry in registries.values() for reference in registry.valuerefs())
    return [expr for expr in found if isinstance(expr, base)]


def _family(cls: type[object]) -> Iterator[type]:
    yield cls
    for subclass in cls.__subclasses__():
        yield from _family(subclass)
