"""The certificates and token with which this process connects to its cluster."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import gdask_token
from gdask_token import pluginsocket
from gdask_worker.options import StartRequest

if TYPE_CHECKING:
    from gdask_tasks.contract import Welcome


def use_scheduler(welcome: Welcome, address: str) -> None:
    """Record the scheduler's address, which a restart can change."""
    welcome["scheduler"] = address
    pluginsocket.worker_security = options_of(welcome).options["security"]
    if token := options_of(welcome).token():
        gdask_token.remember(address, token)


def options_of(welcome: Welcome) -> StartRequest:
    """Return the options that hold the worker's certificates and token."""
    return StartRequest(options={"security": json.loads(welcome.get("security") or "{}")})
