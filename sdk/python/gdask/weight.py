"""A client's weight, which sets its share of the cluster's threads."""

from __future__ import annotations

import contextvars
import functools
import logging
import math
import numbers
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import dask
import distributed.client

import gdask_compat

logger = logging.getLogger("distributed.client")

SETTING = "gdask.client.weight"

_registering: contextvars.ContextVar[float] = contextvars.ContextVar("gdask_weight", default=1.0)


def resolve(weight: float | None) -> float:
    """Return the given weight, or else the configured one. Raise ValueError unless it is a positive number."""
    name = "weight"
    if weight is None:
        name, weight = SETTING, dask.config.get(SETTING, 1)
    if isinstance(weight, bool) or not isinstance(weight, numbers.Real) or not 0 < float(weight) < math.inf:
        raise ValueError(f"{name} must be a positive, finite number, such as 2 for twice the default share of threads; got {weight!r}")
    if weight != 1:
        gdask_compat.require("client weights", f"Remove {name} to use the default weight.")
        _extend_registration()
    return float(weight)


@contextmanager
def registering(weight: float) -> Iterator[None]:
    """Send the weight with the registrations that the current task makes."""
    token = _registering.set(weight)
    try:
        yield
    finally:
        _registering.reset(token)


@functools.cache
def _extend_registration() -> None:
    """Wrap the function with which Dask's client connects, since its registration message takes no extra fields."""
    module: Any = distributed.client
    connect = module.connect

    async def connect_with_weight(*args: Any, **options: Any) -> Any:
        comm = await connect(*args, **options)
        weight, write = _registering.get(), comm.write

        async def write_first(message: Any, *args: Any, **options: Any) -> Any:
            del comm.write
            if isinstance(message, dict) and message.get("op") == "register-client":
                if "gdask" in comm.remote_info:
                    message = {**message, "gdask_weight": weight}
                else:
                    logger.warning("The weight %g has no effect, because %s is a Dask scheduler", weight, comm.peer_address)
            return await write(message, *args, **options)

        if weight != 1:
            comm.write = write_first
        return comm

    module.connect = connect_with_weight
