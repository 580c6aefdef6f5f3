"""Make Dask workers require the token on incoming connections, as gdask workers do."""

from __future__ import annotations

import hmac
import secrets
import struct
from typing import Any

import msgpack
from distributed.comm.core import Comm, CommClosedError
from distributed.core import error_message
from distributed.protocol.utils import unpack_frames
from tornado.iostream import StreamClosedError

from gdask_token import peers, tokens

_MAX_BYTES = 2**20  # size limit for messages from unauthenticated peers


class CheckingListener:
    """A mixin that precedes Dask's TCP listener in the method resolution order."""

    async def on_connection(self, comm: Any, handshake_overrides: dict[str, Any] | None = None) -> None:
        accept = super().on_connection  # type: ignore[misc]
        scheduler = self._scheduler()
        if scheduler not in tokens.asking or peers.is_own(peers.user_of(comm.stream.socket)):
            await accept(comm, handshake_overrides)
            return

        comm.read = lambda: _read_plain(comm)
        challenge = secrets.token_bytes(tokens.RANDOM_BYTES)
        try:
            await accept(comm, {**(handshake_overrides or {}), "gdask-challenge": challenge})
            await _check(comm, scheduler, challenge)
        except BaseException:
            await comm.close()
            raise
        del comm.read  # restore the class's method

    def _scheduler(self) -> str | None:
        """Return the scheduler address of the worker or nanny that owns this listener."""
        server = getattr(self.comm_handler, "__self__", None)  # type: ignore[attr-defined]
        return getattr(getattr(server, "scheduler", None), "address", None)


async def _check(comm: Comm, scheduler: str, challenge: bytes) -> None:
    """Verify the peer's proof that it knows the token, and reply."""
    message = await comm.read()
    try:
        token = tokens.find(scheduler)
    except (OSError, ValueError) as error:
        await comm.write({"gdask-verdict": "the server cannot verify tokens; see its log for details", "gdask-proof": None})
        raise CommClosedError(f"cannot verify the peer's token: {error}") from None

    if "gdask-proof" not in message:  # an ordinary request from a peer without token support
        await comm.write(error_message(PermissionError(_REFUSAL), status="uncaught-error"))
        raise CommClosedError("the peer did not authenticate with the token")

    random, proof = (value if isinstance(value, bytes) else b"" for value in (message.get("gdask-random"), message["gdask-proof"]))
    if len(random) != tokens.RANDOM_BYTES or not hmac.compare_digest(proof, tokens.proof(token, challenge, random)):
        await comm.write({"gdask-verdict": "this program uses a different token", "gdask-proof": None})
        raise CommClosedError("the peer uses a different token")
    await comm.write({"gdask-verdict": "", "gdask-proof": tokens.confirmation(token, challenge, random)})


_REFUSAL = (
    "this worker requires the cluster's token; install gdask in this program's environment and add `import gdask_token`; "
    "other users and other machines must also set GDASK_TOKEN to the output of `gdask token`"
)


async def _read_plain(comm: Any) -> dict[str, Any]:
    """Read a message from an unauthenticated peer. Unlike Dask's reader, this never unpickles anything."""
    try:
        (size,) = struct.unpack("Q", await comm.stream.read_bytes(8))
        if size > _MAX_BYTES:
            raise ValueError(f"message is too large ({size} bytes)")
        frames, _ = unpack_frames(await comm.stream.read_bytes(size), partial=True)

        # loads() allocates what each array announces, so first check that all items are present.
        unpacker = msgpack.Unpacker()
        unpacker.feed(frames[0])
        unpacker.skip()

        message = msgpack.loads(frames[0], use_list=False, strict_map_key=False)
        if not isinstance(message, dict):
            raise ValueError("expected a handshake or a request")
    except (StreamClosedError, ValueError, LookupError, struct.error, msgpack.UnpackException) as error:
        raise CommClosedError(f"failed to read the first message from {comm.peer_address}: {error}") from None
    return message
