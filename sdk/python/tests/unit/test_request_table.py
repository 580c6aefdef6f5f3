"""Test the client against the table of operations that the Go client follows too. Its file describes the rules."""

import asyncio
import functools
import json
from contextlib import asynccontextmanager, suppress

import distributed
import pytest
from distributed.comm import CommClosedError, listen

import gdask
from gdask import _protocol
from gdask._adapter import requests
from gdask._session import generations, ordering
from gdask_compat import crashsafequeues
from test_reconnect import WAIT
from test_reconnection_table import TABLE

OPERATIONS = json.loads(TABLE.with_name("operations.json").read_text())["operations"]

# Connecting uses identity, and coordination requests have their own protocol.
PLAIN = {name: rule for name, rule in OPERATIONS.items() if name != "identity" and name not in crashsafequeues.OPERATIONS}
PLAIN["unlisted"] = {"follows": "withdrawals", "repeat": "never", "reports": False}


class Scheduler:
    """Has a journal, and records the order of requests and of the client's waits."""

    def __init__(self):
        self.events = []
        self.fault = ""  # the connection that the next request breaks: its own, or also the stream's
        self.stream = None
        self.received = 0

    async def serve(self, comm):
        with suppress(CommClosedError):
            while (operation := (await comm.read())["op"]) != "register-client":
                if operation != "identity":
                    self.handle_request(comm)
                await comm.write({"type": "Scheduler", "workers": {}})

            self.stream = comm
            await comm.write([{"op": "stream-start", "gdask_epoch": {"cluster": "x", "number": 1}}])
            while True:
                for message in await comm.read():
                    await comm.write(list(self.replies_to(message)))
        comm.abort()

    def handle_request(self, comm):
        self.events.append("request")
        if self.fault:
            comm.abort()
        if self.fault == "stream":
            self.stream.abort()
        self.fault = ""

    def replies_to(self, message):
        self.received += message["op"] not in ("resume-client", "confirm-messages", "heartbeat-client", "send-small-results")
        match message["op"]:
            case "resume-client":
                yield {"op": "client-resumed", "known": True, "received": self.received, "unknown": [], "unfinished": []}
            case "confirm-messages":
                self.events += ["saved"] * message.get("urgent", False)
                yield {"op": "messages-confirmed", "received": self.received, "needed": []}
            case generations.OPERATION:
                self.events.append("handled")
                yield message
            case "close-stream":
                self.stream.abort()


@asynccontextmanager
async def connected():
    scheduler = Scheduler()
    async with listen("tcp://127.0.0.1:0", scheduler.serve, deserialize=False) as listener:
        listener.on_connection = functools.partial(listener.on_connection, handshake_overrides={"gdask": _protocol.VERSION})
        async with gdask.Client(listener.contact_address, asynchronous=True, timeout=WAIT, set_as_default=False) as client:
            yield scheduler, client


def test_rules_equal_table():
    assert {name: ordering.rule_for(name, {})._asdict() for name in {*OPERATIONS, *ordering.RULES}} == OPERATIONS
    for name in crashsafequeues.OPERATIONS | crashsafequeues.UNORDERED:
        assert (name in crashsafequeues.UNORDERED) == (OPERATIONS[name]["follows"] == "nothing"), name


@pytest.mark.parametrize("after_deletion", [False, True])
def test_requests_wait_for_stream(after_deletion):
    async def main():
        async with connected() as (scheduler, client):
            for name, rule in PLAIN.items():
                scheduler.events.clear()
                if after_deletion:
                    distributed.Variable("x", client).delete()
                await getattr(client.scheduler, name)(worker="w", msg={})

                waits = rule["follows"] == "stream" or (after_deletion and rule["follows"] == "withdrawals")
                assert scheduler.events == ["handled", "saved"] * waits + ["request"] + ["handled"] * rule["reports"], name

    asyncio.run(asyncio.wait_for(main(), WAIT))


@pytest.mark.parametrize(("fault", "repeated"), [("request", ["always"]), ("stream", ["always", "reconnect"])])
def test_requests_are_repeated(fault, repeated, monkeypatch):
    monkeypatch.setattr(requests, "NOTICE_TIMEOUT", WAIT if fault == "stream" else -1)

    async def main():
        async with connected() as (scheduler, client):
            for name, rule in PLAIN.items():
                scheduler.events.clear()
                scheduler.fault = fault
                [outcome] = await asyncio.gather(getattr(client.scheduler, name)(worker="w", msg={}), return_exceptions=True)

                want = (2, False) if rule["repeat"] in repeated else (1, True)
                assert (scheduler.events.count("request"), isinstance(outcome, OSError)) == want, name

    asyncio.run(asyncio.wait_for(main(), WAIT))
