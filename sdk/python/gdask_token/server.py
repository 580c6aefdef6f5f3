"""Make Dask workers require the token on incoming connections, as gdask workers do."""

from __future__ import annotations

import hmac
import secrets
import struct
from typing import Any

import msgpack  # type: ignore[import-untyped]
from distributed.comm.core import Comm, CommClosedError
from distributed.core import error_message
from distributed.protocol.utils import unpack_frames
from tornado.iostream import StreamClosedError

from gdask_token import peers, tokens

_MOST_BYTES = 2**20  # size limit for messages from unauthenticated peers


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
        await comm.write({"gdask-verdict": "the server cannot check tokens; its log says why", "gdask-proof": None})
        raise CommClosedError(f"there is no token here to compare that of the other side with: {error}") from None
    if "gdask-proof" not in message:  # an ordinary request from a peer without token support
        await comm.write(error_message(PermissionError(_REFUSAL), status="uncaught-error"))
        raise CommClosedError("the other side has not proved that it knows the token")
    random, proof = (value if isinstance(value, bytes) else b"" for value in (message.get("gdask-random"), message["gdask-proof"]))
    if len(random) != tokens.RANDOM_BYTES or not hmac.compare_digest(proof, tokens.proof(token, challenge, random)):
        await comm.write({"gdask-verdict": "this program has another token", "gdask-proof": None})
        raise CommClosedError("the other side has another token")
    await comm.write({"gdask-verdict": "", "gdask-proof": tokens.confirmation(token, challenge, random)})


_REFUSAL = (
    "this worker accepts only programs that know the token of its cluster: install gdask in the environment of this program, and set "
    "GDASK_TOKEN to the token that the cluster has printed"
)


async def _read_plain(comm: Any) -> dict[str, Any]:
    """Read a message from an unauthenticated peer. Unlike Dask's reader, this never unpickles anything."""
    try:
        (size,) = struct.unpack("Q", await comm.stream.read_bytes(8))
        if size > _MOST_BYTES:
            raise ValueError(f"it has {size} bytes")
        frames, _ = unpack_frames(await comm.stream.read_bytes(size), partial=True)
        message = msgpack.loads(frames[0], use_list=False, strict_map_key=False)
        if not isinstance(message, dict):
            raise ValueError("it is neither a handshake nor a request")
    except (StreamClosedError, ValueError, LookupError, struct.error, msgpack.UnpackException) as error:
        raise CommClosedError(f"the first message of {comm.peer_address} cannot be read: {error}") from None
    return message
