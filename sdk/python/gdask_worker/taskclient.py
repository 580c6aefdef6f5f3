"""The gdask.Client that a worker gives its tasks, in every worker class.

The worker changes private parts of that client, so both must be from the same release. See
sdk/python/interpreter/bundled.go for the copy that is used if another release, or none, is installed.
"""

from __future__ import annotations

import asyncio
import functools
import importlib
import importlib.util
import os
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import distributed
from dask.context import thread_state
from dask.typing import no_default

BUNDLED = "gdask_bundled"
POLL_INTERVAL = 0.05  # seconds between checks of a client that is reconnecting

# The client and its latest message whose effect outlives a task, such as fire_and_forget's, by the task's key.
# The key is None if the sender is unknown, as in a thread that a task started. Then every task waits for it.
handovers: dict[Any, tuple[Any, Any]] = {}
_changing = threading.Lock()  # guards changes to handovers


def provide(worker: Any, timeout: float | None = None, prepare: Callable[[Any], None] | None = None) -> None:
    """Ensure that Dask's `Worker._get_client` finds a client, instead of creating its own.

    `prepare` is called with a new client, on the event loop, before it connects. Only other threads
    wait for the connection.
    """
    with suppress(ValueError):  # as in Dask, a default client of the same scheduler takes precedence
        default = distributed.default_client()
        if default.scheduler and default.scheduler.address == worker.scheduler.address:
            worker._client = default

    if worker._client is not None and worker._client.status == "running":
        return

    loop = worker.loop.asyncio_loop
    create = functools.partial(_client_of, worker, _client_class(), timeout, prepare)
    if _is_running(loop):
        create()
    else:
        asyncio.run_coroutine_threadsafe(_connect(create), loop).result()


async def confirm(key: Any) -> Exception | None:
    """Wait until the scheduler has saved what a task handed over to it. Return an error if that may be lost."""
    error = None
    for sender in (key, None):
        if handover := handovers.get(sender):
            client, message = handover
            if not await client._gdask.connection.confirm_message(message):
                error = ConnectionError(
                    f"task {key!r} cannot finish, because its client gave up on the scheduler before that had confirmed "
                    "fire-and-forget tasks or other changes; check that the scheduler is reachable, and submit the task again"
                )

            with _changing:
                if handovers.get(sender) is handover:
                    del handovers[sender]
    return error


def _note_handover(client: Any, message: Any) -> None:
    key = None if getattr(thread_state, "actor", False) else getattr(thread_state, "key", None)
    with _changing:
        handovers[key] = client, message


def _is_running(loop: asyncio.AbstractEventLoop) -> bool:
    """Return whether the calling thread is running the loop."""
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False


async def _connect(create: Callable[[], Any]) -> None:
    while (client := create()) is not None and client.status != "running":
        try:
            await client
        except Exception:
            await client._close()
            raise

        if client.status != "running":  # it may be about to give up, which must not fail a task that came later
            await asyncio.sleep(POLL_INTERVAL)


def _client_of(worker: Any, cls: Any, timeout: float | None, prepare: Callable[[Any], None] | None) -> Any:
    """Return the worker's client, or None if it uses one that it did not create. Must be called on the event loop."""
    if worker._client is not None and worker._client.status != "closed":
        return worker._client if worker._client in distributed.Worker._initialized_clients else None

    client = cls(
        worker.scheduler.address, name="worker", loop=worker.loop, asynchronous=True, security=worker.security,
        direct_to_workers=True, timeout=no_default if timeout is None else timeout, weight=1, send=False,
    )  # fmt: skip
    client.scheduler = client.rpc(worker.scheduler.address)  # asynchronous tasks may use it before they await the client
    client._worker = worker
    client._on_handover = _note_handover
    if prepare is not None:
        prepare(client)

    worker._client = client
    distributed.Worker._initialized_clients.add(client)  # closed with the worker
    return client


def salt_tokens(of_task: Callable[[], str] | None = None) -> None:
    """Give a process that serves a sent environment the same tokens as the program that sent it.

    `of_task` returns the salt of a calling task that started in another environment, or "".
    """
    if environment := os.environ.get("GDASK_PYTHON_WORKER_ENVIRONMENT"):
        keysalt: Any = importlib.import_module(f"{_client_package()}._adapter.keysalt")
        keysalt.task_salt = of_task
        keysalt.add("worker", environment)


def _client_class() -> Any:
    return importlib.import_module(f"{_client_package()}.client").Client


@functools.cache
def _client_package() -> str:
    bundled = Path(__file__).parents[1] / BUNDLED  # missing in a source checkout
    is_installed = not bundled.is_dir() or all(map(_is_installed, bundled.glob("gdask*")))
    return "gdask" if is_installed else f"{BUNDLED}.gdask"


def _is_installed(package: Path) -> bool:
    """Return whether importing a bundled package by its real name gives the same code."""
    try:
        spec = importlib.util.find_spec(package.name)
        if spec is None or spec.origin is None:
            return False

        installed = Path(spec.origin).parent
        prefix = f"{BUNDLED}.".encode()
        names = [file.relative_to(package) for file in package.rglob("*.py")]
        return all((package / name).read_bytes().replace(prefix, b"") == (installed / name).read_bytes() for name in names)
    except (OSError, ValueError):
        return False
