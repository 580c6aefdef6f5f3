"""A program's own cluster finishes its fire-and-forget tasks when it is closed normally."""

import signal
import subprocess
import sys
import textwrap

import pytest

from conftest import WAIT, without_timing_output

PRELUDE = """
import asyncio, os, signal, sys, time
import distributed
import gdask
from gdask import Client, LocalCluster, fire_and_forget

SMALL = dict(n_workers=1, threads_per_worker=1, host="127.0.0.1", dashboard_address=None)

def save(i):
    time.sleep(0.02)
    open(f"saved-{i}", "w").close()

def save_more(depth):
    time.sleep(0.1)
    if depth:
        fire_and_forget(distributed.get_client().submit(save_more, depth - 1))
    else:
        fire_and_forget(distributed.get_client().map(save, range(10)))

def gated(i=0):
    open("started", "w").close()
    while not os.path.exists("gate"):
        time.sleep(0.01)

def forget(client, function=save, **options):
    fire_and_forget(client.map(function, range(10), **options))

if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job inherits that it is ignored
"""


class Program:
    def __init__(self, directory, body):
        self.directory = directory
        (directory / "main.py").write_text(PRELUDE + textwrap.indent(textwrap.dedent(body), "    "))
        self.process = subprocess.Popen([sys.executable, "main.py"], cwd=directory, stderr=subprocess.PIPE, text=True)

    def await_notice(self):
        return next(line for line in self.process.stderr if line.startswith("gdask: "))

    def finish(self):
        """Return the exit code, the number of saved files and the rest of standard error."""
        errors = without_timing_output(self.process.stderr.read())
        return self.process.wait(WAIT), len(list(self.directory.glob("saved-*"))), errors


@pytest.fixture
def run(tmp_path):
    programs = []
    yield lambda body: programs.append(Program(tmp_path, body)) or programs[-1]
    for program in programs:
        program.process.kill()
        program.process.communicate()


NORMAL = {
    "with": "with Client(**SMALL) as client: forget(client)",
    "close": "client = Client(**SMALL); forget(client); client.close(); os._exit(0)",
    "close in a fallback": """
        try:
            open("missing")
        except OSError:
            client = Client(**SMALL); forget(client); client.close(); os._exit(0)""",
    "exit": "client = Client(**SMALL); forget(client)",
    "exit with threads": "client = Client(processes=False, **SMALL); forget(client)",
    "exit with Dask's workers": "client = Client(worker_class='dask', **SMALL); forget(client)",
    "exit code 0": "with Client(**SMALL) as client: forget(client); sys.exit(0)",
    "open client": "with LocalCluster(**SMALL) as cluster: forget(Client(cluster))",
    "Dask's client": "with LocalCluster(**SMALL) as cluster, distributed.Client(cluster) as client: forget(client)",
    "nested": "with Client(**SMALL) as client: fire_and_forget(client.submit(save_more, 2))",
    "pools": "with gdask.Cluster('local', **SMALL) as cluster, Client(cluster) as client: forget(client)",
    "adaptive": "with Client(**SMALL | {'n_workers': 0}) as client: client.cluster.adapt(maximum=1); forget(client)",
    "foreign class": """
        scheduler = {"cls": gdask.Scheduler, "options": {"host": "127.0.0.1", "dashboard_address": None}}
        with distributed.SpecCluster({0: {"cls": distributed.Worker, "options": {}}}, scheduler) as cluster, Client(cluster) as client:
            forget(client)
        """,
    "async": """
        async def main():
            async with Client(asynchronous=True, **SMALL) as client:
                forget(client)
        asyncio.run(main())
        """,
    "async cluster": """
        async def main():
            cluster = await LocalCluster(asynchronous=True, **SMALL)
            client = await Client(cluster, asynchronous=True)
            forget(client)
            await client.close()
            await cluster.close()
        asyncio.run(main())
        """,
    "fallback for an error": """
        def fallback():
            client = Client(**SMALL)
            forget(client)
            client.close()
        try:
            raise ImportError
        except ImportError:
            fallback()
        """,
    "unwanted tasks are ahead": """
        with Client(**SMALL) as client:
            losers = client.map(lambda i: time.sleep(0.2), range(10000))
            forget(client, priority=-1)
        """,
}


@pytest.mark.parametrize("name", NORMAL)
def test_normal_close_finishes_tasks(run, name):
    code, saved, errors = run(NORMAL[name]).finish()
    assert (code, saved) == (0, 10), errors
    assert "dropping" not in errors and "Traceback" not in errors


def test_wait_is_announced_once(run, tmp_path):
    program = run("with Client(**SMALL) as client: forget(client, lambda i: gated() or time.sleep(0.15) or save(i))")
    assert "waiting for 10 fire-and-forget tasks" in program.await_notice()
    (tmp_path / "gate").touch()
    assert program.finish() == (0, 10, "")


@pytest.mark.parametrize("body", ["with Client(**SMALL) as client: forget(client, gated)", "forget(Client(**SMALL), gated)"])
def test_interrupt_ends_wait(run, body):
    program = run(body)
    program.await_notice()
    program.process.send_signal(signal.SIGINT)
    assert program.finish()[2].count("gdask: dropping 10 fire-and-forget tasks: interrupted") == 1


FAILING = {
    "with": "with Client(**SMALL) as client: forget(client, gated); 1 / 0",
    "cluster": "with LocalCluster(**SMALL) as cluster, Client(cluster) as client: forget(client, gated); sys.exit(1)",
    "uncaught": "client = Client(**SMALL); forget(client, gated); 1 / 0",
    "finally": "client = Client(**SMALL)\ntry: forget(client, gated); 1 / 0\nfinally: client.close()",
    "async": "async def main():\n async with Client(asynchronous=True, **SMALL) as c: forget(c, gated); 1 / 0\nasyncio.run(main())",
}


@pytest.mark.parametrize("name", FAILING)
def test_exception_drops_tasks(run, name):
    code, _, errors = run(FAILING[name]).finish()
    assert code == 1
    assert errors.count("gdask: dropping 10 fire-and-forget tasks: the program failed") == 1 and "waiting for" not in errors


@pytest.mark.parametrize(("body", "problem"), [
    ("with Client(**SMALL) as client: forget(client, resources={'GPU': 1})", "GPU"),
    ("with Client(**SMALL | {'n_workers': 0}) as client: forget(client)", "no worker is connected"),
    ("client = Client(**SMALL); forget(client, gated); client.close(timeout=5)", "within the timeout of 5 s"),
])
def test_unfinishable_tasks_are_an_error(run, body, problem):
    code, _, errors = run(body).finish()
    assert code == 1
    assert problem in errors.partition("RuntimeError: dropping 10 fire-and-forget tasks: ")[2]


@pytest.mark.parametrize("body", [
    "client = Client(**SMALL); forget(client, gated); client.shutdown()",
    "client = distributed.Client(LocalCluster(**SMALL)); forget(client, gated); client.shutdown()",
    "with Client(**SMALL) as client:\n loser = client.submit(gated)\n while not os.path.exists('started'): time.sleep(0.01)",
])
def test_other_closes_say_nothing(run, body):
    code, _, errors = run(body).finish()
    assert code == 0
    assert "gdask: " not in errors and "still running" not in errors
