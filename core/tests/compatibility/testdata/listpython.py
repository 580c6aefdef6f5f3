"""Print the public names and signatures of Python packages, one "name: description" per line.

Usage: listpython.py [--inherited] PACKAGE...

Members inherited from other projects, such as Dask, are listed only with --inherited. A release is
listed without them and the current tree with them, so that removing an override is not a break.
"""

from __future__ import annotations

import argparse
import importlib
import inspect
import re
import sys
from collections.abc import Iterator
from typing import Any

Entries = Iterator[tuple[str, str]]


def is_ours(cls: type) -> bool:
    return cls.__module__.startswith("gdask")


def parameters(name: str, function: Any) -> Entries:
    """List each parameter separately, so that adding an optional one is not a break."""
    required = []
    for position, p in enumerate(inspect.signature(function).parameters.values()):
        if p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD):
            yield f"{name}({'*' if p.kind == p.VAR_POSITIONAL else '**'})", "accepted"
            continue
        if p.kind != p.POSITIONAL_ONLY:
            yield f"{name}({p.name}=)", "accepted"
        if p.kind != p.KEYWORD_ONLY:
            yield f"{name}({position})", p.name
        if p.default is p.empty:
            required.append(p.name)
        else:
            yield f"{name}({p.name}) default", re.sub(r" at 0x[0-9a-f]+", "", repr(p.default))
    yield f"{name} requires", ", ".join(required) or "nothing"


def members(name: str, cls: type, inherited: bool) -> Entries:
    for base in cls.__mro__[1:-1]:
        if not is_ours(base):
            yield f"{name} extends {base.__module__.partition('.')[0]}.{base.__name__}", "yes"
    owners = [c for c in cls.__mro__ if inherited or is_ours(c)]
    for member in {m for c in owners for m in (*vars(c), *inspect.get_annotations(c))}:
        if member.startswith("_") and member != "__init__":
            continue
        value = getattr(cls, member, None)
        if inspect.isfunction(value) or inspect.ismethod(value):
            yield from describe(f"{name}.{member}", value, inherited)
        else:
            yield f"{name}.{member}", "attribute"


def describe(name: str, value: Any, inherited: bool) -> Entries:
    if inspect.isclass(value):
        yield name, "class"
        yield from members(name, value, inherited)
    elif callable(value):
        yield name, "async function" if inspect.iscoroutinefunction(value) else "function"
        yield from parameters(name, value)
    else:
        yield name, "attribute"


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--inherited", action="store_true")
    parser.add_argument("packages", nargs="+")
    args = parser.parse_args()
    for package in args.packages:
        module = importlib.import_module(package)
        for name in module.__all__:
            value = getattr(module, name)
            if value is getattr(sys.modules.get("distributed"), name, None):  # re-exported, so it changes with Dask
                continue
            for entry, description in describe(f"{package}.{name}", value, args.inherited):
                print(f"{entry}: {description}")


if __name__ == "__main__":
    main()
