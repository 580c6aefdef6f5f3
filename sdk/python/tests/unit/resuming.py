"""Run graphs as a cluster would inside gdask.resumable, in this process and in a chosen order."""

import linecache
import pickle
import random
import sys
import types
from contextlib import contextmanager

import cloudpickle

from gdask._adapter.graphs import Graph, cull
from gdask._adapter.resuming import Setups
from gdask._resume.declared import Declared
from gdask._resume.entries import MODULE_PREFIX
from gdask._resume.job import Job


class Killed(BaseException):
    """The job's processes have died."""


class Client:
    asynchronous = False
    status = "running"
    futures = {}
    _gdask = types.SimpleNamespace(code=types.SimpleNamespace(environment=""), submissions=types.SimpleNamespace(setups=Setups()))

    def subscribe_topic(self, topic, handler):
        pass

    def unsubscribe_topic(self, topic):
        pass

    def run(self, function, *args, **options):
        return {"worker": function(*args)}


def shipped(spec):
    """Return a task as a worker gets it."""
    return pickle.loads(cloudpickle.dumps(spec))


class Run:
    """One run of a block, which is killed after `limit` tasks."""

    def __init__(self, job, limit, seed):
        self.job = job
        self.client = Client()
        self.limit = limit
        self.random = random.Random(seed)
        self.computed = []  # the keys of the tasks that ran their own functions
        self.loaded = []

    def compute(self, nodes, outputs, order=None):
        """Return the values of `outputs`. `order` ranks the tasks that are ready."""
        nodes = {node.key: node for node in nodes}
        graph = self.job.rewrite(self.client, Graph(cull(nodes, outputs)), outputs)
        waiting = dict(graph.nodes)
        values = {}
        while waiting:
            if len(self.computed) == self.limit:
                raise Killed
            ready = [key for key, node in waiting.items() if node.dependencies <= values.keys()]
            key = min(ready, key=order) if order else self.random.choice(sorted(ready, key=str))
            task = shipped(graph.specs[key])
            values[key] = task({used: values[used] for used in waiting.pop(key).dependencies})
            (self.computed if graph.nodes[key] is nodes[key] else self.loaded).append(key)
        return [values[key] for key in outputs]


@contextmanager
def running(directory, limit=None, seed=0, succeeds=False, ignores_code=False, reuse=(), same_worker=False):
    """Yield a run. Its progress is kept unless it `succeeds`."""
    for name, module in sys.modules.copy().items():
        if name.startswith(MODULE_PREFIX) and not same_worker:
            module._kept.clear()

    job = Job(str(directory), Declared(reuse, {}), ignores_code)
    try:
        yield Run(job, limit, seed)
    except Killed:
        succeeds = False
    finally:
        job.finish(succeeds)


def define(monkeypatch, source, name="steps"):
    """Load a project's module, as a new process would."""
    module = types.ModuleType(name)
    monkeypatch.setitem(sys.modules, name, module)
    file = module.__file__ = f"/nowhere/{name}.py"
    monkeypatch.setitem(linecache.cache, file, (len(source), None, source.splitlines(True), file))
    exec(compile(source, file, "exec"), vars(module))
    return module
