"""Route requests to other workers through the scheduler's relay while the direct link is broken."""

from __future__ import annotations

import asyncio
import time
import uuid
import weakref
from collections import defaultdict
from contextlib import suppress
from typing import Any

from distributed.comm.core import Comm, CommClosedError, connect
from distributed.core import ConnectionPool, PooledRPCCall, send_recv

# All in seconds
STALL_TIME = 2.0  # how long a request runs before its link is probed
PROBE_TIMEOUT = 2.0
RECHECK_INTERVAL = 15.0  # between probes of a broken link; the scheduler forgets a report after a minute
REPEAT_TIMEOUT = 180.0  # how long a worker keeps the reply to an actor call
REPEAT_DELAY = 0.2

PROBE_STEPS = 20  # a probe waits in steps, so that a task that holds the GIL does not use up its time


class Links:
    """The state of a worker's links, which all of its connection pools share. Only the event loop may change it."""

    def __init__(self, worker: Any) -> None:
        self.worker = worker
        self.pools: weakref.WeakSet[RoutingPool] = weakref.WeakSet()
        self.requests: defaultdict[str, set[object]] = defaultdict(set)  # in flight, by peer
        self.watchers: dict[str, asyncio.Task[None]] = {}
        self.relayed: set[str] = set()
        self.removed: set[str] = set()  # by the scheduler; a new worker may reuse the address
        self.lanes: list[tuple[str, int]] = []  # idle; see sdk/wire/actorcall
        self.has_lanes: dict[str, bool] = {}
        self.first_calls: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.tunnels: weakref.WeakSet[Comm] = weakref.WeakSet()

    def adopt(self, pool: Any) -> None:
        """Route the connections of a pool that Dask has created."""
        pool.links = self
        pool.requests = {}
        pool.__class__ = RoutingPool
        self.pools.add(pool)

    def remove(self, address: str) -> None:
        """Fail the requests to a worker that the scheduler has removed."""
        self.removed.add(address)
        self.relayed.discard(address)
        self.has_lanes.pop(address, None)
        self.abort(address)

    def abort(self, address: str) -> None:
        for pool in list(self.pools):
            for comm in pool.occupied.get(address, ()):
                comm.abort()  # closing would wait until the peer has read everything
            pool.remove(address)

    def begin(self, address: str) -> object:
        request = object()
        self.requests[address].add(request)
        if address not in self.watchers:
            self.watchers[address] = asyncio.create_task(self.watch(address))
        return request

    async def watch(self, address: str) -> None:
        try:
            while earlier := set(self.requests[address]):
                await asyncio.sleep(STALL_TIME)
                if earlier & self.requests[address] and await self.is_broken(address):
                    await self.relay_until_healed(address)
        finally:
            del self.watchers[address]

    async def is_broken(self, address: str) -> bool:
        # This attempt stays pending, so a busy peer responds to it when it responds to the relay.
        direct = asyncio.create_task(self.probe(address, steps=4 * PROBE_STEPS))
        try:
            await asyncio.wait([direct], timeout=PROBE_TIMEOUT)
            if direct.done() and direct.result():
                return False
            if not await self.probe(self.worker.scheduler.address, op="gdask_relay", worker=address):
                return False

            returned = await self.probe(address)  # an absent peer may have just come back
            return not (returned or (direct.done() and direct.result()))
        finally:
            direct.cancel()

    async def relay_until_healed(self, address: str) -> None:
        pair = {"worker": address, "from": self.worker.address}
        self.relayed.add(address)
        self.abort(address)

        while address in self.relayed:
            await self.probe(self.worker.scheduler.address, op="gdask_relay", **pair)  # reports the pair
            await asyncio.sleep(RECHECK_INTERVAL)
            if await self.probe(address):
                self.relayed.discard(address)

            for pool in list(self.pools):
                for idle in pool.available.get(address, ()):
                    idle.abort()  # the scheduler limits the number of tunnels

        await self.probe(self.worker.scheduler.address, op="gdask_link_healed", **pair)

    async def probe(self, address: str, steps: int = PROBE_STEPS, **message: Any) -> bool:
        """Return whether a new connection, and the request on it if there is one, succeeds in time."""

        async def attempt() -> bool:
            with suppress(Exception):
                comm = await connect(address, **self.worker.connection_args)
                try:
                    return not message or bool(await send_recv(comm, **message))
                finally:
                    comm.abort()
            return False

        task = asyncio.create_task(attempt())
        try:
            for _ in range(steps):
                await asyncio.wait([task], timeout=PROBE_TIMEOUT / PROBE_STEPS)
                if task.done():
                    return task.result()
            return False
        finally:
            task.cancel()


class RoutingPool(ConnectionPool):
    """A pool whose connections to an unreachable worker are tunnels through the scheduler."""

    links: Links
    requests: dict[Comm, object]

    def __call__(self, *args: Any, **kwargs: Any) -> PooledRPCCall:
        call = super().__call__(*args, **kwargs)
        call.__class__ = RepeatingCall
        return call

    async def connect(self, addr: str, timeout: float | None = None) -> Comm:
        links = self.links
        if addr in (links.worker.scheduler.address, links.worker.address, links.worker.nanny):
            return await super().connect(addr, timeout)

        request = links.begin(addr)
        try:
            comm = await self.connect_to_peer(addr, PROBE_TIMEOUT if addr in links.removed else timeout)
        except BaseException:
            links.requests[addr].discard(request)
            raise

        links.removed.discard(addr)
        self.requests[comm] = request
        return comm

    async def connect_to_peer(self, addr: str, timeout: float | None) -> Comm:
        if addr not in self.links.relayed or any(not idle.closed() for idle in self.available[addr]):
            try:
                return await super().connect(addr, timeout)
            except OSError:
                if addr not in self.links.relayed:
                    raise

        scheduler = self.links.worker.scheduler.address
        comm = await super().connect(scheduler, timeout)
        self.occupied[scheduler].remove(comm)
        self.occupied[addr].add(comm)
        self.links.tunnels.add(comm)
        try:
            await send_recv(comm, op="gdask_relay", worker=addr)
        except BaseException as error:
            comm.abort()
            super().reuse(addr, comm)
            if isinstance(error, Exception):  # Dask retries only an OSError
                raise CommClosedError(f"cannot reach {addr} directly or through the scheduler: {error}") from error
            raise
        return comm

    def reuse(self, addr: str, comm: Comm) -> None:
        if request := self.requests.pop(comm, None):
            self.links.requests[addr].discard(request)
        if comm in self.links.tunnels and addr not in self.links.relayed:
            comm.abort()
        super().reuse(addr, comm)


class RepeatingCall(PooledRPCCall):
    """Repeats the requests that Dask would fail on a broken connection. Dask itself repeats shards and fetches."""

    async def update_data(self, **message: Any) -> Any:
        return await self.repeat("update_data", **message)

    async def actor_attribute(self, **message: Any) -> Any:
        return await self.repeat("actor_attribute", **message)

    async def actor_execute(self, **message: Any) -> Any:
        try:
            return await self.execute_once(**message)
        except OSError as error:  # in a task, Dask would wait forever for the actor's future, or call the method again
            return {"status": "error", "exception": OSError(f"Unable to contact Actor's worker {self.addr}: {error}")}
        except Exception as error:  # Dask would never complete the call
            return {"status": "error", "exception": error}

    async def execute_once(self, **message: Any) -> Any:
        links = self.pool.links
        if self.addr not in links.has_lanes:
            async with links.first_calls[self.addr]:  # wakes the calls in their order
                if self.addr not in links.has_lanes:
                    links.has_lanes[self.addr] = await self.supports_lanes()

        if not links.has_lanes[self.addr]:
            return await self.__getattr__("actor_execute")(**message)

        lane, number = links.lanes.pop() if links.lanes else (uuid.uuid4().hex, 1)
        try:
            return await self.repeat("actor_execute", gdask_lane=lane, gdask_number=number, **message)
        finally:
            links.lanes.append((lane, number + 1))

    async def supports_lanes(self) -> bool:
        try:
            return "gdask_actor_lanes" in await self.repeat("identity")
        except OSError:
            raise
        except Exception:  # the handler is blocked
            return False

    async def repeat(self, op: str, **message: Any) -> Any:
        links = self.pool.links
        deadline = None
        while True:
            try:
                return await self.__getattr__(op)(**message)
            except OSError:
                deadline = deadline or time.monotonic() + REPEAT_TIMEOUT
                if self.addr in links.removed or time.monotonic() > deadline:
                    raise
                if "actor" in message and not any((await links.worker.scheduler.who_has(keys=[message["actor"]])).values()):
                    raise
            await asyncio.sleep(REPEAT_DELAY)
