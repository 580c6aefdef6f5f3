"""Make distributed's tests create a `gdask.Client` wherever they ask for Dask's client."""

from __future__ import annotations

from typing import Any

import distributed

created = 0  # clients since the current test started


def substitute() -> None:
    """Replace the instances instead of the name, which tests, fixtures and workers import in many ways."""
    from gdask import Client

    if Client is distributed.Client or distributed.Client not in Client.__mro__:
        raise TypeError(f"gdask.Client must be a subclass of distributed.Client, got {Client}")

    def new(cls: type, *args: Any, **options: Any) -> Any:
        global created
        if cls is distributed.Client:
            cls = Client
            created += 1
        return object.__new__(cls)

    distributed.Client.__new__ = staticmethod(new)
