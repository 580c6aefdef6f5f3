"""Pytest plugin that runs distributed's tests against an external scheduler. Loaded by `run.py`.

A test applies if it starts a scheduler and also passes with Dask's scheduler in a subprocess. If
DASK_TESTS_WORKERS is set, tests use workers of that gdask worker class, and a test applies if it
starts such a worker and also passes with Dask workers. If DASK_TESTS_CLIENT is set, every client
in the process of a test is a gdask.Client.
"""

from __future__ import annotations

import faulthandler
import functools
import json
import multiprocessing
import os
import pathlib
import sys
import tempfile

import dask.config
import distributed.utils
import distributed.utils_test
import pytest
import tornado.websocket

from upstream import applies, fastpython, gdaskclient, outside, outsideworker, parallel

sys.path.append(str(pathlib.Path(__file__).parents[3] / "helper" / "testing" / "testprofile"))
from testprofile import keep_routes_local

keep_routes_local()
# Dask never closes a WebSocket that its peer closed first. Tornado's warning would fail whichever test the collector runs in.
tornado.websocket.WebSocketClientConnection.__del__ = lambda _: None
distributed.utils_test.Scheduler = outside.Scheduler
CONNECT = "distributed.comm.timeouts.connect"
cluster_config = distributed.utils_test.config_for_cluster_tests


def patient_config(**config):
    """Return the cluster test config with a longer connect timeout, because 5 s can be too short on a
    busy machine.
    """
    return cluster_config(**config | ({CONNECT: "30s"} if config.get(CONNECT) == "5s" else {}))


distributed.utils_test.config_for_cluster_tests = patient_config

if os.environ.get("DASK_TESTS_CLIENT"):
    gdaskclient.substitute()
    # Each test starts from this copy, which predates gdask's default for admin.traceback.shorten.
    distributed.utils_test.original_config["admin"] = dask.config.get("admin")

WORKERS = os.environ.get("DASK_TESTS_WORKERS")
MOST_WORKERS = 10  # per test
start_cluster = distributed.utils_test.start_cluster


async def start_cluster_outside(nthreads, *args, Worker=distributed.Worker, worker_kwargs=None, **kwargs):
    """Start a test's cluster with out-of-process workers. Custom worker classes are not replaced."""
    if len(nthreads) > MOST_WORKERS:
        pytest.skip(f"{len(nthreads)} workers would not start in time")
    worker = outsideworker.CLASSES.get(Worker, Worker)
    try:  # on an exception, the test would keep starting workers until it times out
        return await start_cluster(nthreads, *args, Worker=worker, worker_kwargs=worker_kwargs, **kwargs)
    except outside.InsideError as e:
        pytest.skip(str(e))
    except Exception as e:
        pytest.fail(f"cluster failed to start: {e!r}")


def use_workers_outside(module, directory: pathlib.Path) -> None:
    distributed.utils_test.start_cluster = start_cluster_outside
    distributed.utils_test.run_worker = distributed.utils_test.run_nanny = functools.partial(outsideworker.run_worker, directory)
    for inside, replacement in outsideworker.CLASSES.items():
        if getattr(module, inside.__name__, None) is inside:
            setattr(module, inside.__name__, replacement)


# Workers started by cluster() are forked from a process that preloads these modules.
# distributed.utils_test is excluded because it starts a thread, which would not survive
# the fork.
multiprocessing.get_context("forkserver").set_forkserver_preload([*fastpython.MODULES, "upstream.outside", "upstream.outsideworker"])
distributed.utils._forkserver_preload_set = True  # stop distributed from overriding the list

DEADLINE = 90  # seconds until a test's process is terminated
ROOT = pathlib.Path(os.environ["DASK_TESTS_ROOT"])


def pytest_collection_modifyitems(config, items):
    """Keep the selected tests or, if there is no selection, all tests that use a cluster from the outside."""
    selected = set((ROOT / "selected").read_text().splitlines())
    chosen = [i for i in items if (i.nodeid in selected if selected else not applies.reason_not(i))]
    if WORKERS:
        chosen = [i for i in chosen if not applies.reason_not_for_workers(i)]
    config.hook.pytest_deselected(items=[item for item in items if item not in set(chosen)])
    items[:] = chosen


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_protocol(item, nextitem):
    # pytest interrupts a slow test with an exception, after which some tests hang in
    # their cleanup.
    faulthandler.dump_traceback_later(DEADLINE, exit=True)
    gdaskclient.created = 0
    sys.modules.pop("myfile", None)  # several tests upload their own version, which gdask.Client would report as a mismatch
    with tempfile.TemporaryDirectory(prefix="test", dir=ROOT, ignore_cleanup_errors=True) as directory:
        outside.processes.directory = pathlib.Path(directory)
        distributed.utils_test.run_scheduler = functools.partial(outside.run_scheduler, outside.processes.directory)
        if WORKERS:
            use_workers_outside(item.module, outside.processes.directory)
        yield


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    outcome = yield
    report = outcome.get_result()
    if call.when == "teardown":
        output = outside.processes.end()
        if output and report.failed:
            report.sections.append(("schedulers", output))
    report.user_properties.append(("scheduler", any(outside.processes.directory.glob("worker*.pid" if WORKERS else "*.pid"))))
    report.user_properties.append(("gdask_client", gdaskclient.created > 0))
    if call.excinfo and report.failed:
        report.user_properties.append(("inside", call.excinfo.errisinstance(outside.InsideError)))
        report.user_properties.append(("error", f"{call.excinfo.typename}: {call.excinfo.value}"[:500]))


class Results:
    """Writes a JSON line for each test phase, and full failure reports to a human-readable file."""

    def __init__(self):
        self.lines = (ROOT / "results.jsonl").open("a", buffering=1)
        self.failures = open(os.environ["DASK_TESTS_FAILURES"], "a")

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logstart(self, nodeid):
        """Record the test before it runs, in case its process dies."""
        self.lines.write(json.dumps({"test": nodeid, "when": "setup", "outcome": "passed"}) + "\n")

    def pytest_runtest_logreport(self, report):
        line = {"test": report.nodeid, "when": report.when, "outcome": report.outcome, "seconds": round(report.duration, 2)}
        self.lines.write(json.dumps(line | dict(report.user_properties)) + "\n")
        if report.failed:
            sections = "".join(f"\n--- {name}\n{text[-10000:]}" for name, text in report.sections)
            self.failures.write(f"\n=== {report.nodeid} ({report.when})\n{report.longreprtext}{sections}\n")
            self.failures.flush()


def pytest_configure(config):
    config.pluginmanager.register(Results())
    config.pluginmanager.register(parallel.Processes(int(os.environ["DASK_TESTS_PROCESSES"])))
