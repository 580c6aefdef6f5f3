"""gdask.WorkerClass without a cluster."""

from __future__ import annotations

import enum
import math
import subprocess
import sys
import threading
from pathlib import Path
from typing import Annotated, ClassVar, Literal

import distributed
import pytest

import gdask
from gdask import classconfig


class Color(enum.Enum):
    RED = "red"


class Configured(gdask.WorkerClass):
    account: str
    slow: Annotated[float, "seconds"] = 1.0
    devices: list[int] = []
    mode: Literal["fast", "safe"] = "fast"
    limit: int | None = None
    directory: Path = Path("/data")
    color: Color = Color.RED
    shared: ClassVar[int] = 0
    _model: OnlyForTypeCheckers  # noqa: F821

    def execute(self, task):
        return task.prefix, task.run({"account": self.account})


def test_config_conversion_and_schema():
    made = Configured(account="a", slow=2, directory="/x", color="red", devices=(1,))
    assert (made.slow, type(made.slow), made.directory, made.color, made.devices) == (2, float, Path("/x"), Color.RED, [1])
    assert Configured(account="a", slow="+Inf").slow == math.inf  # as gdask encodes it
    assert Configured(account="a").devices is not Configured.devices
    schema = classconfig.schema_of(Configured)
    assert schema["required"] == ["account"]
    assert schema["properties"]["slow"] == {"type": "number", "description": "seconds", "default": 1.0}


def test_config_errors_omit_values():
    with pytest.raises(TypeError) as raised:
        Configured(slwo=1, devices=[0, "secret"], mode="secret", limit=True)
    assert raised.value.problems == [
        ("slwo", "unknown field, did you mean 'slow'?"),
        ("devices", "item 1 must be an integer, not str"),
        ("mode", "must be one of 'fast', 'safe'"),
        ("limit", "must be an integer or null, not bool"),
        ("account", "required field is missing"),
    ]


def test_class_definition_errors():
    class Stateful(gdask.WorkerClass):
        done: threading.Event

    with pytest.raises(TypeError, match="rename it to _done"):
        Stateful()
    with pytest.raises(TypeError, match="must be a regular method"):

        class Asynchronous(gdask.WorkerClass):
            async def execute(self, task): ...


def test_class_runs_without_cluster():
    def account(suffix):
        return gdask.current_task().assigned["account"] + suffix

    assert Configured(account="a").execute(gdask.Task.of(account, suffix="!")) == ("account", "a!")
    with pytest.raises(TypeError, match="must be strings"):
        gdask.Task.of(account).run({"gpu": 0})
    with pytest.raises(ValueError, match="no current task"):
        gdask.current_task()


def test_task_of_secedes_and_has_classes():
    def function():
        task.rejoin()
        task.secede()
        task.secede()
        task.rejoin()
        return gdask.get_worker_class(Configured).account

    calls = []
    task = gdask.Task.of(function)
    task.classes = [Configured(account="a")]

    assert task.on_secede(lambda: calls.append("seceded"), lambda: calls.append("rejoined")).run() == "a"
    assert calls == ["seceded", "rejoined"]
    assert (task.client, task.attempt, task.batch) == ("", 1, None)
    with pytest.raises(ValueError, match="no Python worker class absent"):
        gdask.get_worker_class("absent")


@pytest.mark.filterwarnings("error")
def test_hidden_execute_warns():
    class Plain(gdask.WorkerClass):
        def execute(self, task):
            return task.run()

    class Cooperative(gdask.WorkerClass):
        def execute(self, task):
            return super().execute(task)

    class Chained(Cooperative, Plain):
        pass

    class Both(Plain, Cooperative):
        pass

    Chained()
    with pytest.warns(UserWarning, match=r"Both runs Plain.execute but not Cooperative.execute.*\[Plain, Cooperative\]"):
        Both()


def test_exports_do_not_shadow_or_import_dask():
    assert not {"Batch", "Task", "WorkerClass", "WorkerInfo", "current_task", "get_worker_class"} & set(dir(distributed))
    script = "import gdask, sys; gdask.WorkerClass(); assert 'dask' not in sys.modules"
    subprocess.run([sys.executable, "-c", script], cwd=Path(gdask.__file__).parents[1], check=True)
