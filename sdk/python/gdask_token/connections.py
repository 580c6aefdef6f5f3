"""Authenticate the outgoing connections of Dask clients and workers with the token."""

from __future__ import annotations

import asyncio
import hmac
import secrets
from collections.abc import Callable
from typing import Any

from distributed.comm.core import Comm
from distributed.comm.registry import backends
from distributed.nanny import Nanny

from gdask_token import peers, tokens
from gdask_token.server import CheckingListener
from gdask_token.tokens import TokenError

# Every Dask client and worker registers, so it is refused here, even where the scheduler would not ask for a token.
_READ_ONLY = (
    "registering a client or worker at {} is not allowed: the token is read-only; use it with `gdask status` or the dashboard, "
    "or use the cluster's full token, or, as the user who runs the cluster, unset GDASK_TOKEN and GDASK_TOKEN_FILE"
)
ADDRESS_HINT = '\n  use the address that the scheduler prints as "Scheduler at"'
_MAX_HANDSHAKE = 2**24  # bytes; real ones have a few hundred


def use() -> None:
    """Enable token authentication for the connections that this process opens and accepts from now on."""
    for scheme in ("tcp", "tls", "ws", "wss"):
        backend: Any = backends.get(scheme)
        if backend and not issubclass(backend._connector_class, ProvingConnector):
            backend._connector_class = type("Connector", (ProvingConnector, backend._connector_class), {})
    backend = backends["tcp"]
    if not issubclass(backend._listener_class, CheckingListener):
        backend._listener_class = type("Listener", (CheckingListener, backend._listener_class), {})


class ProvingConnector:
    """A mixin that precedes a Dask connector in the method resolution order."""

    async def connect(self, address: str, *args: Any, **options: Any) -> Any:
        comm = await super().connect(address, *args, **options)  # type: ignore[misc]
        read: Callable[..., Any] = comm.read

        async def read_handshake(*args: Any, **options: Any) -> Any:
            del comm.read  # restore the class's method
            _check_first_bytes(comm)
            handshake = await read(*args, **options)
            try:
                if "gdask" in handshake and tokens.is_read_only(comm.peer_address):
                    raise TokenError(_READ_ONLY.format(comm.peer_address))
                if challenge := handshake.get("gdask-challenge"):
                    is_new_scheduler = "gdask-admits-readers" in handshake and tokens.needs_look_up(comm.peer_address)
                    if is_new_scheduler and _user_of(comm) == peers.UNKNOWN:  # it is local
                        await asyncio.to_thread(tokens.look_up, comm.peer_address)
                    await _prove(comm, challenge)
                elif not getattr(comm, "trusts_server", True):  # set for comm plugins
                    _check_server(comm)
            except BaseException:
                comm.abort()
                raise

            if handshake.get("gdask-wants-token") and not comm.peer_address.startswith("tls://"):  # tls peers have certificates
                tokens.asking.add(comm.peer_address)
                _propagate_to_workers(comm.peer_address)
            return handshake

        comm.read = read_handshake
        return comm


def _check_first_bytes(comm: Any) -> None:
    """Make the next read fail if the peer speaks another protocol. Dask would take its first bytes for a size, and allocate that."""
    stream = getattr(comm, "stream", None)  # a WebSocket has none, and its HTTP handshake makes this check
    if stream is None:
        return

    async def read_size(count: int) -> bytes:
        del stream.read_bytes
        first: bytes = await stream.read_bytes(count)
        if int.from_bytes(first, "little") <= _MAX_HANDSHAKE:
            return first

        problem = "is an HTTP server, such as the dashboard" if first.startswith(b"HTTP/") else f"answered with {first!r}"
        raise ConnectionError(f"{comm.peer_address} is not a scheduler or worker: it {problem}{ADDRESS_HINT}")

    stream.read_bytes = read_size


class _ImportOnUnpickling(str):
    """A configuration value that enables token authentication in the process that receives it."""

    def __reduce__(self) -> tuple[Callable[[], None], tuple[()]]:
        return use, ()


def _propagate_to_workers(scheduler: str) -> None:
    """Make this scheduler's nannies load the package in their workers. A nanny connects before it starts one.

    A preload would replace those in the worker's configuration.
    """
    for nanny in list(Nanny._instances):
        if getattr(getattr(nanny, "scheduler", None), "address", None) == scheduler:
            nanny.config["gdask-token"] = _ImportOnUnpickling()


async def _prove(comm: Comm, challenge: bytes) -> None:
    """Respond to a server's challenge, and verify that the server also knows the token."""
    token = _token_for(comm)
    if len(challenge) != tokens.RANDOM_BYTES:
        raise _refusal(comm, "the server sent an invalid challenge")

    random = secrets.token_bytes(tokens.RANDOM_BYTES)
    await comm.write({"gdask-random": random, "gdask-proof": tokens.proof(token, challenge, random)})
    response = await comm.read()
    if verdict := response["gdask-verdict"]:
        raise _refusal(comm, verdict)
    if not hmac.compare_digest(response["gdask-proof"] or b"", tokens.confirmation(token, challenge, random)):
        raise _refusal(comm, "the server did not prove that it knows the token, so it may not be your cluster")


def _check_server(comm: Comm) -> None:
    """Refuse a local server that has not proved the token and may be another user's, as Go programs do."""
    user = _user_of(comm)
    if user is not None and not peers.is_own(user):
        owner = "an unknown local user" if user == peers.UNKNOWN else f"another user (UID {user})"
        raise TokenError(
            f"the server at {comm.peer_address} belongs to {owner} and did not prove that it knows the cluster's token; "
            "check the address, or set GDASK_ALLOW_UNAUTHENTICATED=true if the cluster requires no authentication")


def _token_for(comm: Any) -> str:
    try:
        token = tokens.find(comm.peer_address)
    except FileNotFoundError:
        raise _refusal(comm, "no token found") from None
    except (OSError, ValueError) as error:
        raise _refusal(comm, str(error)) from None
    user = _user_of(comm)

    # Another user's server could relay the proof to one of this user's clusters.
    if user not in (None, peers.UNKNOWN) and not peers.is_own(user) and token == tokens.own():
        raise _refusal(comm, f"the server belongs to another user (UID {user}), so your default token is not used")
    return token


def _user_of(comm: Any) -> int | None:
    if hasattr(comm, "server_user"):  # a comm plugin's connection
        user: int | None = comm.server_user()
        return user

    stream = comm.stream if hasattr(comm, "stream") else comm.sock.stream
    return peers.user_of(stream.socket)


def _refusal(comm: Comm, problem: str) -> TokenError:
    return TokenError(
        f"the cluster at {comm.peer_address} requires a token ({problem}); "
        "set GDASK_TOKEN to the output of `gdask token`, or GDASK_TOKEN_FILE to a copy of "
        "the cluster owner's ~/.config/gdask/token"
    )
