"""Run the reconnection scenarios that the Go client runs too. Their file describes the format."""

import asyncio
import functools
import json
import pathlib
import pickle
from contextlib import suppress

import pytest
from distributed.comm import CommClosedError, listen
from distributed.protocol import Serialized

from gdask import Client, _protocol
from gdask._adapter import tasks
from gdask._session import generations
from test_reconnect import WAIT, until

TABLE = pathlib.Path(__file__).parents[3] / "internal" / "client" / "testdata" / "reconnection.json"
SCENARIOS = json.loads(TABLE.read_text())["scenarios"]


def key_of(name):
    return name.partition("#")[0]


class Scheduler:
    """Keeps tasks without running them, and leaves resume-client and confirmations to the test."""

    def __init__(self):
        self.epoch = {"cluster": "x", "number": 2}
        self.stream = None
        self.resume_requests = asyncio.Queue()
        self.tasks = {}  # the status of each key
        self.received = 0  # messages that it has counted
        self.saved = 0  # those that the next scheduler has too
        self.generation = 0  # of the latest graph, until a report repeats it
        self.changes = []  # definitions and releases, in the form of want.resent

    async def serve(self, comm):
        with suppress(CommClosedError):
            while (await comm.read())["op"] == "identity":
                await comm.write({"type": "Scheduler", "workers": {}})

            self.stream = comm
            await self.send({"op": "stream-start", "gdask_epoch": self.epoch})
            while not comm.closed():
                for message in await comm.read():
                    await self.handle(message)
        comm.abort()

    async def send(self, message):
        await self.stream.write([message])

    async def handle(self, message):
        match message["op"]:
            case "resume-client":
                self.resume_requests.put_nowait(message["keys"])
                return
            case "confirm-messages" | "heartbeat-client" | "send-small-results":  # they are not counted, and only a step confirms
                return
            case "update-graph":
                self.generation = message["gdask_generation"]
                self.define(message["gdask_tasks"])
                await self.report(*message["keys"])
            case "client-desires-keys":
                await self.report(*message["keys"])
            case "client-releases-keys" | "cancel-keys":
                self.changes += [f"release {key}" for key in message["keys"] if self.tasks.pop(key, None)]
            case generations.OPERATION:
                self.generation = 0
                await self.send(message)
            case "close-stream":
                self.stream.abort()
        self.received += 1

    def define(self, definitions):
        for task in definitions:
            self.changes.append(f"submit {task['name']}")
            if all(key in self.tasks for key in task["dependencies"]):
                self.tasks.setdefault(task["key"], "pending")

    async def report(self, *keys):
        """Send the outcomes of the keys that have one, and cancel those that are unknown."""
        for key in keys:
            match self.tasks.get(key):
                case "pending":
                    continue
                case "finished":
                    message = {"op": "key-in-memory", "key": key}
                case "error":
                    message = {"op": "task-erred", "key": key, "exception": pickle.dumps(ValueError("failed")), "traceback": None}
                case _:
                    message = {"op": "cancelled-keys", "keys": [key], "reason": "unknown"}

            if self.generation:
                await self.send({"op": generations.OPERATION, "generation": self.generation})
                self.generation = 0
            await self.send(message)

    async def resume(self, keys, known):
        await self.report(*(key for key in keys if key in self.tasks))
        unknown = [key for key in keys if key not in self.tasks]
        unfinished = [key for key in keys if self.tasks.get(key) == "pending"]
        await self.send({"op": "client-resumed", "known": known, "received": self.received, "unknown": unknown, "unfinished": unfinished})


class Run:
    """Plays the program and the scheduler of a scenario."""

    def __init__(self, scenario, scheduler, client):
        self.scenario = scenario
        self.scheduler = scheduler
        self.client = client
        self.futures = {}  # by task name, until they are released

    async def play(self):
        scheduler = self.scheduler
        await scheduler.resume(await scheduler.resume_requests.get(), known=False)
        await self.settle()
        for step in self.scenario["before"]:
            await self.perform(step)
            await self.settle()

        self.replace_scheduler()
        keys = await scheduler.resume_requests.get()
        for step in self.scenario.get("during", ()):
            await self.perform(step)
        await scheduler.resume(keys, known=self.scenario["scheduler"] != "empty")
        await self.settle()

    def replace_scheduler(self):
        scheduler = self.scheduler
        match self.scenario["scheduler"]:
            case "restarted":
                scheduler.epoch["number"] += 1
            case "empty":
                scheduler.epoch = {"cluster": "y", "number": 1}
                scheduler.saved = 0

        scheduler.tasks = dict(self.scenario.get("has", {}))
        scheduler.received = scheduler.saved
        scheduler.generation = 0
        scheduler.changes = []
        scheduler.stream.abort()

    async def perform(self, step):
        scheduler = self.scheduler
        match step.split():
            case ["submit", *names]:
                futures = self.client._gdask.submissions.send_tasks(tasks.message(list(map(self.task, names)), list(map(key_of, names))))
                self.futures.update((name, futures[key_of(name)]) for name in names)
            case ["release", name]:
                self.futures.pop(name).release()
                self.client._gdask.lives.release_now()
            case ["cancel", name]:
                await self.futures[name].cancel()
            case ["finish" | "fail" as verb, name]:
                scheduler.tasks[key_of(name)] = "finished" if verb == "finish" else "error"
                await scheduler.report(key_of(name))
            case ["save"]:
                scheduler.saved = scheduler.received
            case ["confirm"]:
                scheduler.saved = scheduler.received
                await scheduler.send({"op": "messages-confirmed", "received": scheduler.received, "needed": []})
            case _:
                raise ValueError(f"unknown step {step!r}")

    def task(self, name):
        return {
            "key": key_of(name),
            "name": name,
            "run_spec": Serialized({}, []),
            "dependencies": self.scenario.get("needs", {}).get(name, []),
            "actor": name in self.scenario.get("actors", ()),
        }

    async def settle(self):
        """Wait until each side has handled the other's messages, and neither has more to say."""
        client = self.client
        outbox = client._gdask.session.link.outbox
        queued = client._gdask.connection._queued
        while True:
            received = self.scheduler.received
            reached = asyncio.Event()
            client._stream_handlers["test-marker"] = reached.set
            await self.scheduler.send({"op": "test-marker"})
            await reached.wait()

            await until(lambda: not queued and self.scheduler.received == outbox.confirmed + len(outbox.unconfirmed))
            if self.scheduler.received == received:
                return


async def outcome_of(scenario):
    scheduler = Scheduler()
    async with listen("tcp://127.0.0.1:0", scheduler.serve, deserialize=False) as listener:
        listener.on_connection = functools.partial(listener.on_connection, handshake_overrides={"gdask": _protocol.VERSION})
        async with Client(listener.contact_address, asynchronous=True, timeout=WAIT, set_as_default=False) as client:
            client._periodic_callbacks["heartbeat"].stop()
            run = Run(scenario, scheduler, client)
            await asyncio.wait_for(run.play(), WAIT)

            statuses = {name: "pending" if future.status == "lost" else future.status for name, future in run.futures.items()}
            return {"resent": list(scheduler.changes), "futures": statuses}


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario["name"].replace(" ", "_"))
def test_resume_shared_scenarios(scenario):
    want = scenario.get("python", scenario["want"])
    assert asyncio.run(outcome_of(scenario)) == {"resent": want["resent"], "futures": want["futures"]}
