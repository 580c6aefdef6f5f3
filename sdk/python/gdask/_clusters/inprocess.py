"""Share objects with the workers that run as threads in this process.

Dask does this by giving the whole cluster inproc:// addresses. gdask's scheduler is in another
process, so these workers keep their network addresses. Each also listens on an inproc:// address,
and connections from this process are redirected to it.
"""

from __future__ import annotations

import os
import uuid
from collections.abc import Awaitable, Callable, Hashable
from typing import Any, NamedTuple

import distributed
import distributed.comm


class _Shortcut(NamedTuple):
    location: str  # the inproc:// address without its scheme
    scheduler: str


_shortcuts: dict[str, _Shortcut] = {}  # by the worker's network address
if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=_shortcuts.clear)

TAG_SIZE = 16  # bytes of a UUID
_run_results: dict[bytes, list[tuple[str, Any]]] = {}  # worker addresses and results, by the tag of a pending `run` call


def belong_to(scheduler: str | None) -> bool:
    """Return whether any worker of a scheduler shares objects with this process."""
    return any(shortcut.scheduler == scheduler for shortcut in list(_shortcuts.values()))


async def run_sharing_results(broadcast: Callable[..., Awaitable[Any]], msg: dict[str, Any], **fields: Any) -> Any:
    """Broadcast a `run` request, and get the results of this process's workers by reference.

    Workers in other processes would reject an additional field, so the tag that identifies the call
    follows the pickled keywords, where they ignore it.
    """
    tag = uuid.uuid4().bytes
    results = _run_results[tag] = []
    try:
        responses = await broadcast(msg={**msg, "kwargs": msg["kwargs"] + tag}, **fields)
    finally:
        del _run_results[tag]

    for address, result in results:
        for response in responses.values():  # their keys may be the workers' names
            if isinstance(response, dict) and response.get("gdask_shared_by") == address:
                response["result"] = result
    return responses


def _share_run_results(worker: distributed.Worker) -> None:
    run = worker.handlers["run"]

    async def run_without_copy(comm: Any, kwargs: Any = None, **fields: Any) -> Any:
        response = await run(comm, kwargs=kwargs, **fields)
        results = _run_results.get(bytes(kwargs[-TAG_SIZE:])) if kwargs else None
        if results is None or response["status"] != "OK":
            return response

        results.append((worker.address, response["result"].data))
        return {"status": "OK", "gdask_shared_by": worker.address}

    worker.handlers["run"] = run_without_copy


class ShareObjects(distributed.WorkerPlugin):
    """Make a worker exchange objects by reference with the clients and workers of its process."""

    name = "gdask-share-objects"

    async def setup(self, worker: distributed.Worker) -> None:
        """Start the inproc:// listener, before the worker registers with the scheduler."""
        address = worker.contact_address or worker.address
        await worker.listen("inproc://")
        _redirect(address.partition("://")[0])
        _shortcuts[address] = _Shortcut(worker.listeners[-1].contact_address.removeprefix("inproc://"), worker.scheduler.address)
        _share_run_results(worker)

        send = worker.batched_send

        def send_without_copy(message: dict[str, Any]) -> None:
            # A small result is pickled into its report. That copy can replace the object only if the object is immutable.
            if "gdask_value" in message and not isinstance(worker.data[message["key"]], Hashable):
                del message["gdask_value"]
            send(message)

        worker.batched_send = send_without_copy  # type: ignore[method-assign, assignment]

    def teardown(self, worker: distributed.Worker) -> None:
        """Stop redirecting, because another process may get the worker's port."""
        _shortcuts.pop(worker.contact_address or worker.address, None)


def _redirect(scheme: str) -> None:
    """Make new connections with this scheme use the shortcuts. Those to other addresses are unchanged."""
    backend: Any = distributed.comm.registry.get_backend(scheme)
    if not isinstance(backend.get_connector(), _Connector):
        get_connector = backend.get_connector
        backend.get_connector = lambda: _Connector(scheme, get_connector())


class _Connector:
    def __init__(self, scheme: str, network: Any) -> None:
        self.scheme = scheme
        self.network = network

    async def connect(self, address: str, deserialize: bool = True, **options: Any) -> Any:
        shortcut = _shortcuts.get(f"{self.scheme}://{address}")
        if shortcut is None:
            return await self.network.connect(address, deserialize=deserialize, **options)
        return await distributed.comm.registry.get_backend("inproc").get_connector().connect(shortcut.location, deserialize=deserialize)
