"""What a client tells the scheduler about itself: its weight, which sets its share of the threads, and its program."""

from __future__ import annotations

import getpass
import math
import numbers
import os
import re
import socket
import sys

import dask

SETTING = "gdask.client.weight"


def resolve(weight: float | None) -> float:
    """Return the given weight, or else the configured one. Raise ValueError unless it is a positive number."""
    name = "weight"
    if weight is None:
        name = SETTING
        weight = dask.config.get(SETTING, 1)
    if isinstance(weight, bool) or not isinstance(weight, numbers.Real) or not 0 < float(weight) < math.inf:
        raise ValueError(f"{name} must be a positive, finite number, such as 2 for twice the default share of threads; got {weight!r}")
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
