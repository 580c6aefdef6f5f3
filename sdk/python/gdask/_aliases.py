"""Keep the module names of earlier releases working, for imports and pickles."""

from __future__ import annotations

import importlib
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any


def _moved_to(package: str, modules: str) -> dict[str, str]:
    return {module: f"{package}.{module}" for module in modules.split()}


# Where each released module is now, or its parts if it was divided. A key with a dot is a name that has changed.
ALIASES = {
    **_moved_to("_adapter", "actorcalls divisions earlierkeys findscheduler forks graphs joblibbackend keysalt pauses"),
    **_moved_to("_adapter", "runtimespec runtimetasks shuffleplan"),
    **_moved_to("_clusters", "childprocess clusteroptions clusterplan clusterprocess commandline commandoutput configuration"),
    **_moved_to("_clusters", "dashboardlink daskconfig inprocess jobqueue programinfo protocols pythonoptions pythonworker"),
    **_moved_to("_clusters", "reloading scheduleroptions security serverprocess subprocessworker workerchoice"),
    **_moved_to("_code", "coderoots copies definitions editablepackages installedconda installedfiles installedpackages"),
    **_moved_to("_code", "installedpython loadedcode missedfiles pathpatterns progressbar projectcode secretfiles snapshot upload"),
    **_moved_to("_fast", "directtcp functions ownedlock stream"),
    "classes": "customclass",
    "configuredadmission": "_clusters.configuration",
    "configuredclass": "_clusters.configuration",
    "delayedgraphs": "_adapter.graphs",
    "following": "_adapter.sending",
    "following.Following": "client.Client",
    "futures": "_adapter.futures _fast.results",
    "generations": "_session.generations _adapter.requests",
    "generations.Generations": "client.Client",
    "loans": "_session.loans _fast.lending",
    "reconnect": "_session.session _session.ordering _adapter.connection _adapter.reconnect",
    "reconnect.ReconnectingClient": "client.Client",
    "schedulerlink": "_session.link",
    "scopedrequests": "_adapter.requests",
    "scopedrequests.ScopedRequests": "client.Client",
    "sending": "_adapter.sending _code.sendmode",
    "sending.Sending": "client.Client",
    "sentmessages": "_session.outbox",
    "sentmessages.SentMessages": "_session.outbox.Outbox",
    "sentmodules": "_code.loadedcode",
    "shortcalls": "_adapter.submissions",
    "shortcalls.ShortCalls": "client.Client",
    "streamstart": "_adapter.registration",
    "tasks": "_adapter.tasks _fast.shortcalls",
    "thisprogram": "_clusters.programinfo",
    "versions": "_adapter.startup",
    "weight": "_adapter.weight _adapter.registration",
    "workerclass": "_clusters.subprocessworker",
    "workershere": "_clusters.inprocess",
}


def _import(module: str) -> ModuleType:
    return importlib.import_module(f"{__package__}.{module}")  # workers rename this package


def _find(alias: str, name: str) -> Any:
    if renamed := ALIASES.get(f"{alias}.{name}"):
        module, _, name = renamed.rpartition(".")
        return getattr(_import(module), name)

    if not name.startswith("__"):  # tools probe every module for these
        for part in map(_import, ALIASES[alias].split()):
            if hasattr(part, name):
                return getattr(part, name)
    raise AttributeError(f"module '{__package__}.{alias}' has no attribute {name!r}")


class Importer:
    """The import hook for ALIASES."""

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        package, _, alias = name.rpartition(".")
        loader: Any = self
        return ModuleSpec(name, loader) if package == __package__ and alias in ALIASES else None

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        alias = module.__name__.rpartition(".")[2]
        if " " in ALIASES[alias] or any(key.startswith(f"{alias}.") for key in ALIASES):
            vars(module)["__getattr__"] = lambda name: _find(alias, name)
        else:
            sys.modules[module.__name__] = _import(ALIASES[alias])
