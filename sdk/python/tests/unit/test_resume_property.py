"""For random graphs, failures, kills and edits, a resumed job equals a clean run, and no declared task runs twice."""

import os
import random
import sys
import warnings

import pytest
from dask._task_spec import Alias, DataNode, List, Task, TaskRef

from resuming import define, running

SEEDS = range(int(os.environ.get("GDASK_RESUME_SEEDS", "30")))
FUNCTIONS = 4
known = repr

SOURCE = """
import hashlib, os

def step{number}(key, argument, inputs, reads, writes, size):
    if os.environ.get("FAILING_STEP") == key:
        raise ValueError(key)
    text = open(os.path.join(*reads)).read() if reads else ""
    value = hashlib.sha256(repr(({version}, key, argument, inputs, text)).encode()).hexdigest() * size
    if writes:
        with open(os.path.join(*writes), "w") as file:
            file.write(value)
    return value

def hidden{number}(key, *arguments):
    value = step{number}(key, *arguments) + os.environ["HIDDEN_INPUT"]
    os.environ["HIDDEN_OUTPUT"] += f"{{key}}:{{value[:8]}} "
    return value
"""


class Program:
    """A random graph, and a model of which tasks a run may repeat."""

    def __init__(self, rng, directory, monkeypatch, kinds):
        self.rng = rng
        self.directory = directory
        self.monkeypatch = monkeypatch
        self.versions = [0] * FUNCTIONS
        self.keys = [f"t{i}" for i in range(rng.randint(3, 25))]
        self.inputs = {key: rng.sample(self.keys[:i], min(i, rng.randint(0, 3))) for i, key in enumerate(self.keys)}
        self.function = {key: rng.randrange(FUNCTIONS) for key in self.keys}
        self.kind = {key: rng.choice(kinds) for key in self.keys}
        self.argument = dict.fromkeys(self.keys, 0)
        self.size = {key: rng.choice([1, 100]) for key in self.keys}  # inline, or in a file
        self.readers = [key for key in self.keys if rng.random() < 0.3 and self.kind[key] != "known"]
        self.writers = [key for key in self.keys if rng.random() < 0.3 and self.kind[key] != "known"]
        used = {key for keys in self.inputs.values() for key in keys}
        self.outputs = [key for key in self.keys if key not in used or rng.random() < 0.1]

        self.finished = set()
        self.disturbed = set()  # finished tasks whose values an edit may have made necessary again
        for key in self.readers:
            (directory / f"{key}.in").write_text(key)

    def nodes(self):
        """Return the tasks under new keys, as Dask does in each run, and the keys of the outputs."""
        steps = define(self.monkeypatch, "".join(SOURCE.format(number=i, version=v) for i, v in enumerate(self.versions)))
        token = self.rng.random()
        nodes = []
        for key in self.keys:
            inputs = List(*(TaskRef(("alias", used, token)) for used in self.inputs[key]))
            reads = (str(self.directory), f"{key}.in") if key in self.readers else ()
            writes = (str(self.directory), f"{key}.out") if key in self.writers else ()
            function = known if self.kind[key] == "known" else getattr(steps, f"{self.kind[key]}{self.function[key]}")
            nodes.append(DataNode(("argument", key, token), self.argument[key]))
            arguments = key, TaskRef(("argument", key, token)), inputs, reads, writes, self.size[key]
            nodes.append(Task(("task", key, token), function, *([List(*arguments[:3])] if function is known else arguments)))
            nodes.append(Alias(("alias", key, token), ("task", key, token)))
        return nodes, [("alias", key, token) for key in self.outputs]

    def run(self, declares, **options):
        """Run the program once, and return the run and its values, which are None if it has failed."""
        nodes, outputs = self.nodes()
        self.monkeypatch.setenv("HIDDEN_OUTPUT", "")  # like a table that the program empties
        reuse = [getattr(sys.modules["steps"], f"step{i}") for i in range(FUNCTIONS)] if declares else []
        values = None
        with running(self.directory / "progress", reuse=reuse, **options) as run:
            try:
                values = run.compute(nodes, outputs)
            except ValueError as error:
                assert error.args == (os.environ["FAILING_STEP"],)

        self.invalidate(key for key in self.keys if self.kind[key] == "hidden" or (self.kind[key] == "step" and not declares))
        self.check(run)
        return values

    def effects(self):
        return sorted(os.environ["HIDDEN_OUTPUT"].split()), self.written()

    def written(self):
        return {key: (self.directory / f"{key}.out").read_text() for key in self.writers}

    def invalidate(self, changed):
        changed = set(changed)
        for key in self.keys:
            if changed.intersection(self.inputs[key]):
                changed.add(key)
        self.finished -= changed
        self.disturb(changed)

    def disturb(self, keys):
        self.disturbed |= set(keys)
        for key in reversed(self.keys):
            if key in self.disturbed:
                self.disturbed.update(self.inputs[key])

    def edit(self):
        key = self.rng.choice(self.keys)
        kind = self.rng.choice(["none", "none", "code", "argument", "input", "output", "damage"])
        if kind == "code":
            self.versions[self.function[key]] += 1
            self.invalidate(other for other in self.keys if self.function[other] == self.function[key] and self.kind[other] != "known")
        elif kind == "argument":
            self.argument[key] += 1
            self.invalidate([key])
        elif kind == "input" and self.readers:
            with open(self.directory / f"{(key := self.rng.choice(self.readers))}.in", "a") as file:
                file.write("!")
            self.invalidate([key])
        elif kind == "output" and self.writers:
            (self.directory / f"{(key := self.rng.choice(self.writers))}.out").unlink(missing_ok=True)
            self.invalidate([key])
        elif kind == "damage" and (files := sorted(self.directory.glob("progress/*/*/*.*"))):
            file = self.rng.choice(files)
            data = bytearray(file.read_bytes() or b" ")
            data[self.rng.randrange(len(data))] ^= 1
            file.write_bytes(data)
            self.disturb(self.keys)

    def check(self, run):
        """Check that a run has repeated nothing without a reason, and update the model."""
        computed = {key for kind, key, _ in run.computed if kind == "task"}
        assert computed & self.finished <= self.disturbed

        # A repeated task that writes its file again outdates the results that were computed from its earlier execution.
        self.invalidate(computed & self.finished & set(self.writers))
        self.finished |= computed


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("mode", ["declared", "default", "mixed"])
def test_resumed_job_equals_clean_run(mode, seed, tmp_path, monkeypatch):
    warnings.filterwarnings("ignore", ".*damaged entry")
    rng = random.Random(seed)
    program = Program(rng, tmp_path, monkeypatch, ["step"] if mode == "declared" else ["known", "known", "step", "step", "hidden"])

    def declares():
        return mode == "declared" or (mode == "mixed" and rng.random() < 0.7)

    for _ in range(rng.randint(1, 5)):
        monkeypatch.setenv("FAILING_STEP", rng.choice(["", *program.keys]))
        monkeypatch.setenv("HIDDEN_INPUT", str(rng.random()))
        program.run(declares(), limit=rng.randint(0, 4 * len(program.keys)), seed=rng.random())
        program.edit()

    monkeypatch.delenv("FAILING_STEP")
    monkeypatch.setenv("HIDDEN_INPUT", "repaired")
    resumed = program.run(declares(), succeeds=True), program.effects()
    assert list((tmp_path / "progress").iterdir()) == []

    monkeypatch.setenv("HIDDEN_OUTPUT", "")
    nodes, outputs = program.nodes()
    values = {}
    for node in nodes:
        values[node.key] = node(values)
    assert resumed == ([values[key] for key in outputs], program.effects())
