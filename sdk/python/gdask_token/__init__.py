"""Token authentication for Dask clients and workers, such as those on other machines.

A gdask scheduler requires peers that it cannot identify to prove that they know the cluster's
token. Dask's comms cannot respond to that challenge. Importing this package adds support for it,
and makes the workers in the process challenge unknown peers too, so the package is installed as a
Dask preload. The messages are documented in gdask's wire package. The token itself is never sent.
"""

from __future__ import annotations

from gdask_token.connections import use
from gdask_token.tokens import TokenError, remember

__all__ = ["TokenError", "remember"]

use()
