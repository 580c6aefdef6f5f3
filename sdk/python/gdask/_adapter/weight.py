"""What a client adds to its registration: its weight, which sets its share of the threads, its program, worker and environment."""

from __future__ import annotations

import contextvars
import functools
import getpass
import logging
import math
import numbers
import os
import re
import socket
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import dask
import distributed.client

import gdask_compat

logger = logging.getLogger("distributed.client")

SETTING = "gdask.client.weight"

_registering: contextvars.ContextVar[tuple[float, str, str] | None] = contextvars.ContextVar("gdask_registering", default=None)


def resolve(weight: float | None) -> float:
    """Return the given weight, or else the configured one. Raise ValueError unless it is a positive number."""
    name = "weight"
    if weight is None:
        name = SETTING
        weight = dask.config.get(SETTING, 1)
    if isinstance(weight, bool) or not isinstance(weight, numbers.Real) or not 0 < float(weight) < math.inf:
        raise ValueError(f"{name} must be a positive, finite number, such as 2 for twice the default share of threads; got {weight!r}")

    if weight != 1:
        gdask_compat.require("client weights", f"Remove {name} to use the default weight.")
    if not gdask_compat.problem("client weights"):
        _extend_registration()
    return float(weight)


def describe_program(client_id: str = "") -> str:
    """Return the script, user and host of this process, and the client's name if it was given one, for display."""
    main = sys.modules.get("__main__")
    spec = getattr(main, "__spec__", None)
    name = os.path.basename(getattr(main, "__file__", None) or "python")
    if spec is not None and spec.name != "__main__":
        name = spec.name.removesuffix(".__main__")
    if "ipykernel" in sys.modules and name.startswith(("ipykernel", "python")):
        name = os.path.basename(os.environ.get("JPY_SESSION_NAME", "")) or "notebook"
    if named := re.fullmatch(r"(\w+-.+)-[0-9a-f-]{36}", client_id):  # Dask's IDs are CLASS-NAME-UUID or CLASS-UUID
        name += f" as {named[1]}"

    try:
        user = getpass.getuser()
    except (KeyError, OSError, ImportError):  # the user ID has no name, as in many containers
        user = "unknown"
    return f"{name} (process {os.getpid()} of {user}@{socket.gethostname()})".encode(errors="replace").decode()


@contextmanager
def registering(weight: float, worker: str = "", environment: str = "") -> Iterator[None]:
    """Send the weight, and the client's worker and environment if it has them, with the registrations that the current task makes."""
    token = _registering.set((weight, worker, environment))
    try:
        yield
    finally:
        _registering.reset(token)


@functools.cache
def _extend_registration() -> None:
    """Wrap the function with which Dask's client connects, since its registration message takes no extra fields."""
    module: Any = distributed.client
    connect = module.connect

    @functools.wraps(connect)
    async def connect_with_weight(*args: Any, **options: Any) -> Any:
        comm = await connect(*args, **options)
        if (registration := _registering.get()) is None:
            return comm

        weight, worker, environment = registration
        write = comm.write

        async def write_first(message: Any, *args: Any, **options: Any) -> Any:
            del comm.write
            if isinstance(message, dict) and message.get("op") == "register-client":
                if "gdask" in comm.remote_info:
                    message = {**message, "gdask_process": describe_program(message["client"])}
                    if weight != 1:
                        message["gdask_weight"] = weight
                    if worker:  # the scheduler releases the client's futures as soon as it has lost the worker
                        message["gdask_worker"] = worker
                    if environment:
                        message["gdask_environment"] = environment
                elif weight != 1:
                    logger.warning("The weight %g has no effect, because %s is a Dask scheduler", weight, comm.peer_address)
            return await write(message, *args, **options)

        comm.write = write_first
        return comm

    module.connect = connect_with_weight
