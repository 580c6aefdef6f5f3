"""Tests that the module names of earlier releases keep working."""

import importlib
import pickle

import pytest

import gdask
from gdask._aliases import ALIASES
from gdask._clusters import pythonworker

RELEASED = """
    actorcalls admission childprocess classconfig classes client cluster clusteroptions clusterprocess coderoots command commandline
    commandoutput commandtasks configuredadmission configuredclass copies customclass dashboardlink daskconfig definitions delayedgraphs
    directtcp divisions earlierkeys editablepackages environment findscheduler following forks functions futures generated generations
    graphs inprocess installedconda installedfiles installedpackages installedpython jobqueue keysalt loadedcode loans localcluster
    mismatches missedfiles notices ownedlock patch pathpatterns pauses programinfo progressbar projectcode protocolprocess protocols
    pythonoptions pythonworker reconnect remotescheduler replacements runtimespec runtimetasks scheduler schedulerlink scheduleroptions
    scopedrequests secretfiles security sending sentmessages sentmodules serverprocess shortcalls shuffleplan snapshot sshcluster stream
    streamstart subprocesscluster subprocessworker tasks thisprogram upload versions weight windows workerchoice workerclass
    workerprocess workershere
"""


def test_released_modules_import():
    for name in RELEASED.split():
        assert importlib.import_module(f"gdask.{name}") is getattr(gdask, name)


def test_every_target_exists():
    for alias, targets in ALIASES.items():
        module, _, name = alias.partition(".")
        if name:
            assert getattr(importlib.import_module(f"gdask.{module}"), name).__name__ == targets.rpartition(".")[2]
        else:
            for target in targets.split():
                importlib.import_module(f"gdask.{target}")


def test_moved_module_is_the_same_object():
    assert importlib.import_module("gdask.pythonworker") is pythonworker
    assert pythonworker.__spec__.name == pythonworker.__name__


@pytest.mark.parametrize("path", [
    "futures.Future", "generations.ValuesLostError", "pythonworker.PythonWorker", "versions.PythonVersionError", "workershere.ShareObjects",
])  # fmt: skip
def test_released_pickle_loads(path):
    module, name = path.split(".")
    assert pickle.loads(f"cgdask.{module}\n{name}\n.".encode()).__name__ == name


def test_unknown_names_fail():
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("gdask.nothing")
    assert not hasattr(importlib.import_module("gdask.reconnect"), "nothing")
