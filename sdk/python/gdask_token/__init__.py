"""Token authentication for Dask clients and workers, such as those on other machines.

A gdask scheduler requires peers that it cannot identify to prove that they know the cluster's
token. Dask's comms cannot respond to that challenge. Importing this package adds support for it,
and makes the workers in the process challenge unknown peers too. Nothing changes for connections
to a Dask scheduler. The messages are documented in gdask's wire package. The token itself is never
sent.

Importing it also lets Dask connect to the addresses of gdask's comm plugins.
"""

from __future__ import annotations

import os

import gdask_compat
from gdask_token.tokens import TokenError, remember

__all__ = ["TokenError", "remember"]

if gdask_compat.usable("token authentication"):
    from gdask_token.connections import use

    use()

    # That part lists the registry's functions. Windows has neither comm plugins nor user IDs.
    if hasattr(os, "getuid") and not gdask_compat.problem("in-process workers"):
        from gdask_token import commplugins

        commplugins.use()
