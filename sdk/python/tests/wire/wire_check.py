"""Compare the operations of the installed distributed release with the ones gdask serves.

    wire_check.py GDASK             fail if an operation is neither served nor listed in unserved.json,
                                    or has a parameter that is not listed in known.json
    wire_check.py --update GDASK    also add the installed release's operations to known.json
    wire_check.py --diff PYTHON     print the differences from the release installed for PYTHON
    wire_check.py --print           print the installed release's operations as JSON

The check starts a gdask scheduler and worker and probes them with each operation.
"""

from __future__ import annotations

import asyncio
import dataclasses
import inspect
import json
import logging
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import warnings

import distributed
from distributed import Client, Nanny, Scheduler, Worker
from distributed.comm import CommClosedError
from distributed.core import connect

HERE = pathlib.Path(__file__).parent
LIMIT = 60  # timeout for each wait, in seconds
WAITS = 5  # seconds after which an operation is assumed to block
NOBODY = "tcp://127.0.0.1:1"
ENDING = {"terminate", "close_gracefully", "kill", "restart", "instantiate"}  # probed last, one at a time
NO_PARAMETERS = {"self", "comm", "stream", "extra"}


def parameters(handler) -> list[str]:
    """Return the parameter names of an operation's handler."""
    for cell in getattr(handler, "__closure__", None) or ():
        if dataclasses.is_dataclass(cell.cell_contents):  # the worker converts the message to an event
            return sorted(f.name for f in dataclasses.fields(cell.cell_contents) if f.init)
    named = [p.name for p in inspect.signature(handler).parameters.values() if p.kind not in (p.VAR_KEYWORD, p.VAR_POSITIONAL)]
    return sorted(set(named) - NO_PARAMETERS)


async def operations() -> dict[str, dict[str, list[str]]]:
    """Return the installed release's operations, grouped by the component that serves them."""
    with tempfile.TemporaryDirectory() as directory:
        scheduler = Scheduler(dashboard=False, dashboard_address=":0", local_directory=directory)
        worker = Worker(NOBODY, dashboard=False, dashboard_address=":0", local_directory=directory)
        nanny = Nanny(NOBODY, local_directory=directory)
        client = Client(NOBODY, asynchronous=True, set_as_default=False)
        found = {
            "scheduler": scheduler.handlers,
            "scheduler stream": scheduler.stream_handlers,
            "worker": worker.handlers,
            "worker stream": worker.stream_handlers,
            "nanny": nanny.handlers,
            "client stream": client._stream_handlers,
        }
        found = {who: {op: parameters(h) for op, h in sorted(ops.items())} for who, ops in found.items()}
        return found


class Peer:
    """A gdask scheduler or worker process to probe."""

    def __init__(self, *command: str):
        self.log = tempfile.TemporaryFile("w+")
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=self.log, stderr=subprocess.STDOUT)

    async def address(self) -> str:
        for _ in range(10 * LIMIT):
            self.log.seek(0)
            if found := re.search(r"tcp://127\.0\.0\.1:\d+", self.log.read()):
                return found[0]
            await asyncio.sleep(0.1)
        raise TimeoutError(f"{self.process.args} did not print its address")

    def stop(self):
        self.process.terminate()
        self.process.wait(LIMIT)


async def ask(address: str, op: str, **fields):
    """Send one request and return the response, or None if the peer blocks or closes the connection."""
    comm = await connect(address)
    try:
        await comm.write({"op": op, "reply": True, **fields})
        return await asyncio.wait_for(comm.read(), WAITS)
    except (TimeoutError, asyncio.TimeoutError, CommClosedError):
        return None
    finally:
        comm.abort()


async def serves(address: str, op: str) -> bool:
    answer = await ask(address, op)
    text = str(answer.get("exception_text") or answer.get("text") or "") if isinstance(answer, dict) else ""
    return re.search(r"(no|unknown) operation|requires a Python worker", text) is None


async def unserved(address: str, ops) -> set[str]:
    """Return the operations in ops that the peer does not support."""
    assert not await serves(address, "no-such-operation"), "the response to an unknown operation has changed; update serves()"
    first = sorted(set(ops) - ENDING)
    missing = {op for op, served in zip(first, await asyncio.gather(*(serves(address, op) for op in first))) if not served}
    for op in sorted(set(ops) & ENDING):
        try:
            missing |= set() if await serves(address, op) else {op}
        except OSError:  # an earlier operation stopped the peer
            break
    return missing


async def send_on_streams(address: str, op: str) -> None:
    """Send op on a client stream and a worker stream, each time followed by an unknown message."""
    client = {"op": "register-client", "client": f"check {op}"}
    worker = {"op": "register-worker", "address": f"tcp://{op}:1", "nthreads": 1, "status": "paused"}
    for i, hello in enumerate((client, worker)):
        comm = await connect(address)
        await comm.write(hello | {"versions": {}, "reply": False})
        await comm.read()
        await comm.write([{"op": op}, {"op": f"after-{op}-{i}"}])
        try:
            while True:  # drain until the scheduler closes the stream or stops responding
                await asyncio.wait_for(comm.read(), 0.5)
        except (TimeoutError, asyncio.TimeoutError, CommClosedError):
            comm.abort()


async def unserved_on_streams(address: str, ops) -> set[str]:
    """Return the stream operations that the scheduler accepts from neither clients nor workers."""
    probes = sorted({*ops, "no-such-operation"})
    await asyncio.gather(*(send_on_streams(address, op) for op in probes))
    lines = [str(line) for line in await ask(address, "get_logs")]
    ignored = {
        who: {op for op in probes if any(f"unknown message from {who}" in x and re.search(rf"op=\W*{op}\b(?!-)", x) for x in lines)}
        for who in ("client", "worker")
    }
    missing = ignored["client"] & ignored["worker"]
    assert "no-such-operation" in missing, "the scheduler no longer logs unknown messages"
    return missing - {"no-such-operation"}


async def ask_gdask(binary: str, ops) -> dict[str, set[str]]:
    """Return the operations that gdask does not serve."""
    with tempfile.TemporaryDirectory() as home:
        os.environ |= {"HOME": home, "XDG_RUNTIME_DIR": home}
        scheduler = Peer(binary, "scheduler", "--host", "127.0.0.1", "--port", "0", "--dashboard-address", "none")
        peers = [scheduler]
        try:
            address = await scheduler.address()
            missing = {"scheduler stream": await unserved_on_streams(address, ops["scheduler stream"])}
            peers.append(Peer(binary, "worker", address, "--name", "checked", "--host", "127.0.0.1", "--runtimes=go"))
            worker = await find_worker(address)
            missing["worker"] = await unserved(worker["address"], ops["worker"])
            missing["scheduler"] = await unserved(address, ops["scheduler"])
        finally:
            for p in reversed(peers):
                p.stop()
        return missing


async def find_worker(scheduler: str) -> dict:
    for _ in range(5 * LIMIT):
        for address, w in (await ask(scheduler, "identity"))["workers"].items():
            if w["name"] == "checked":
                return w | {"address": address}
        await asyncio.sleep(0.2)
    raise TimeoutError("the gdask worker did not join")


def differences(old: dict, new: dict) -> list[str]:
    """Return the operations and parameters that are in new but not in old."""
    lines = []
    for who, ops in new.items():
        for op, names in ops.items():
            known = old.get(who, {}).get(op)
            if known is None:
                lines.append(f"{who}: {op}({', '.join(names)})")
            elif added := [n for n in names if n not in known]:
                lines.append(f"{who}: {op}: {', '.join(added)}")
    return lines


def merged(old: dict, new: dict) -> dict:
    return {
        who: {
            op: sorted({*old.get(who, {}).get(op, ()), *new.get(who, {}).get(op, ())})
            for op in sorted({*old.get(who, {}), *new.get(who, {})})
        }
        for who in sorted({*old, *new})
    }


def one_line_each(ops: dict) -> str:
    """Format ops as JSON with one operation per line, to keep diffs readable."""
    parts = [
        f" {json.dumps(who)}: {{\n" + ",\n".join(f"  {json.dumps(op)}: {json.dumps(names)}" for op, names in found.items()) + "\n }"
        for who, found in ops.items()
    ]
    return "{\n" + ",\n".join(parts) + "\n}\n"


def check(binary: str, ops: dict, update: bool) -> int:
    """Print the operations that gdask does not serve and return the exit code."""
    reasons = json.loads((HERE / "unserved.json").read_text())
    missing = asyncio.run(ask_gdask(binary, ops))
    lines = [f"{who}: {op}: not served" for who, names in missing.items() for op in sorted(names) if op not in reasons.get(who, {})]
    for who, names in reasons.items():
        for op in sorted(set(names) & set(ops[who]) - missing[who]):
            print(f"{who}: {op} is now served; remove it from unserved.json")
    path = HERE / "known.json"
    known = json.loads(path.read_text()) if path.exists() else {}
    if update:
        path.write_text(one_line_each(merged(known, ops)))
    else:
        lines += [f"{line}: new" for line in differences(known, ops)]
    print(*lines, sep="\n", end="\n" if lines else "")
    total, absent = sum(map(len, ops.values())), sum(map(len, missing.values()))
    print(f"distributed {distributed.__version__}: {total} operations, {absent} not served, {len(lines)} to review")
    if lines:
        print("Implement the missing operations, or list them with a reason in unserved.json.")
        print("Review the changes in distributed, then run wire_check.py --update.")
    return 1 if lines else 0


def main(args: list[str]) -> int:
    logging.disable()  # the servers are only inspected, and warn that they were never started
    warnings.simplefilter("ignore")
    Client.__del__ = lambda _: None
    ops = asyncio.run(operations())
    if args == ["--print"]:
        print(json.dumps(ops))
        return 0
    if args[:1] == ["--diff"]:
        other = json.loads(subprocess.run([args[1], __file__, "--print"], check=True, capture_output=True, text=True).stdout)
        print(*(f"+ {x}" for x in differences(ops, other)), *(f"- {x}" for x in differences(other, ops)), sep="\n")
        return 0
    return check(args[-1], ops, "--update" in args)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
