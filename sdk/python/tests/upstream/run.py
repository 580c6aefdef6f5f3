"""Run distributed's test suite against the gdask scheduler and compare with the results table.

    check   run the tests in the table; fail if a previously passing test fails
    update  run the tests in the table and record the new results
    select  determine which tests apply and record their results

Each suite has its own table:

    client     gdask.Client and Dask's workers
    scheduler  Dask's client and Dask's workers
    workers    Dask's client and the python worker class, with one process per worker
"""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import importlib.metadata
import os
import pathlib
import signal
import subprocess
import sys
import tempfile

from upstream import fastpython, table

sys.path.append(str(pathlib.Path(__file__).parents[3] / "helper" / "testing" / "testprofile"))
from testprofile import reset_signals_in_children

HERE = pathlib.Path(__file__).parent
SCHEDULER_TABLE = HERE / "results.txt"
CLIENT_FILES = tuple(f"distributed/tests/test_{name}.py" for name in (
    "actor", "as_completed", "client", "client_executor", "events", "locks", "multi_locks", "publish", "queues", "semaphore",
    "variable", "worker_client",
))
QUICK = 6  # --quick runs every sixth test


def test_folders(checkout: pathlib.Path) -> list[pathlib.Path]:
    """Return the directories whose test modules pytest imports by bare name.

    Processes that unpickle objects from those modules also need these directories on their path.
    """
    folders = {file.parent for file in (checkout / "distributed").rglob("test_*.py")}
    return sorted(f for f in folders if not (f / "__init__.py").exists())


def kill_schedulers(root: pathlib.Path) -> None:
    """Kill the schedulers left behind by test processes that died."""
    for file in root.glob("test*/*.pid"):
        with contextlib.suppress(ProcessLookupError, ValueError):
            os.kill(int(file.read_text()), signal.SIGKILL)


@dataclasses.dataclass
class Runner:
    """Runs pytest with the upstream plugin.

    scheduler is the path of the gdask binary, or "dask". workers is a gdask worker class, or "" to
    run Dask workers in the test process. package is the directory from which to import gdask.Client,
    or None to use Dask's client.
    """

    scheduler: str
    checkout: pathlib.Path
    processes: int
    workers: str = ""
    package: pathlib.Path | None = None

    def run(self, tests: list[str], files: list[str] = ()) -> dict[str, table.Result]:
        """Run the given tests. If there are none, run all applicable tests in files (default: all files)."""
        with tempfile.TemporaryDirectory(prefix="dt", ignore_cleanup_errors=True) as directory:
            root = pathlib.Path(directory)
            os.environ |= self.environment(root, tests) | {"DASK_TESTS_PROCESSES": str(self.processes)}
            server = fastpython.Server(root)
            os.environ["DASK_TESTS_PYTHON"] = str(server.python)
            try:
                subprocess.run(self.command(tests, files), cwd=self.checkout, check=False)
            finally:
                server.close()
                kill_schedulers(root)
            return table.read_results(root / "results.jsonl")

    def environment(self, root: pathlib.Path, tests: list[str]) -> dict[str, str]:
        path = [HERE.parent, self.checkout, *test_folders(self.checkout)]
        if self.package:
            path.append(self.package)
        home = str(root)
        (root / "selected").write_text("\n".join(tests))
        variables = {
            "PYTHONPATH": os.pathsep.join(map(str, path)), "HOME": home, "XDG_RUNTIME_DIR": home, "TMPDIR": home,
            "PYTHONDONTWRITEBYTECODE": "",  # compiling distributed takes longer than most tests
            "DASK_TESTS_ROOT": home, "DASK_TESTS_SCHEDULER": self.scheduler, "DASK_TESTS_WORKERS": self.workers,
            "DASK_TESTS_CLIENT": "gdask" if self.package else "",
            "DASK_TESTS_FAILURES": str(self.checkout.parent / "failures.txt"),
            # Start worker processes by forking as well.
            "DASK_DISTRIBUTED__WORKER__MULTIPROCESSING_METHOD": "forkserver",
        }
        if self.package:
            variables["GDASK_BIN"] = self.scheduler  # for clients that start their own cluster
        if self.scheduler != "dask":
            with (root / "schema.json").open("wb") as schema:  # too large for an environment variable
                subprocess.run([self.scheduler, "config", "schema"], check=True, stdout=schema, timeout=60)
        return variables

    def command(self, tests: list[str], files: list[str]) -> list[str]:
        files = files or sorted({test.partition("::")[0] for test in tests}) or ["distributed"]
        return [
            sys.executable, "-m", "pytest", "-p", "upstream.plugin", "-p", "no:asyncio", "-p", "no:legacypath",
            "-o", "addopts=", "-q", "--tb=short", "--timeout=60", "--timeout-method=signal", "--no-summary",
            *files,
        ]


def select(o: argparse.Namespace) -> dict[str, table.Result]:
    """Run all candidate tests and return the ones that apply.

    A failing test applies if it passes with Dask's scheduler. To save time, only failures are
    rerun.
    """
    gdask, dask = (Runner(s, o.checkout.resolve(), o.processes) for s in (str(o.gdask.resolve()), "dask"))
    results = {t: r for t, r in gdask.run([], files=o.tests).items() if r.scheduler and r.outcome != "skipped" and not r.inside}
    failed = [test for test, result in results.items() if result.outcome == "failed"]
    compared = dask.run(failed) if failed else {}
    return {t: r for t, r in results.items() if r.outcome == "passed" or t in compared and compared[t].outcome == "passed"}


def select_for_workers(o: argparse.Namespace) -> dict[str, table.Result]:
    """Like select(), but for workers.

    Candidates are the tests that pass with the gdask scheduler. A failing test applies if it passes
    with the dask worker class.
    """
    python, dask = (Runner(str(o.gdask.resolve()), o.checkout.resolve(), o.processes, workers) for workers in ("python", "dask"))
    tests = [t for t, r in table.read(SCHEDULER_TABLE).items() if r.outcome == "passed" and t.startswith(tuple(o.tests or [""]))]
    results = {t: r for t, r in python.run(tests).items() if r.scheduler and r.outcome != "skipped" and not r.inside}
    failed = [test for test, result in results.items() if result.outcome == "failed"]
    compared = dask.run(failed) if failed else {}
    return {t: r for t, r in results.items() if r.outcome == "passed" or t in compared and compared[t].outcome == "passed"}


def select_for_client(o: argparse.Namespace) -> dict[str, table.Result]:
    """Like select(), but for gdask.Client. A test applies if it passes with Dask's client, and creates one."""
    files = tuple(o.tests or CLIENT_FILES)
    tests = [t for t, r in table.read(SCHEDULER_TABLE).items() if r.outcome == "passed" and t.startswith(files)]
    results = run_all(runner_of(o), tests)
    return {t: r for t, r in results.items() if r.gdask_client or r.outcome == "failed"}


# The table of each suite, its header, and the function that finds its tests.
SUITES = {
    "client": (HERE / "results-client.txt", table.HEAD_OF_CLIENT, select_for_client),
    "scheduler": (SCHEDULER_TABLE, table.HEAD, select),
    "workers": (HERE / "results-workers.txt", table.HEAD_OF_WORKERS, select_for_workers),
}


def runner_of(o: argparse.Namespace) -> Runner:
    workers = "python" if o.suite == "workers" else ""
    package = o.package.resolve() if o.suite == "client" else None
    return Runner(str(o.gdask.resolve()), o.checkout.resolve(), o.processes, workers, package)


def require_gdask_client(results: dict[str, table.Result]) -> None:
    """Fail the tests that passed without a gdask.Client, since they say nothing about it."""
    for test, result in results.items():
        if result.outcome == "passed" and not result.gdask_client:
            results[test] = table.Result("failed", "the test created no gdask.Client; see gdaskclient.py")


def run_all(runner: Runner, tests: list[str]) -> dict[str, table.Result]:
    """Run each test once, and fail those that did not run."""
    return {test: table.Result("failed", "the test was not run") for test in tests} | runner.run(tests)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("action", choices=["check", "update", "select"])
    parser.add_argument("--gdask", type=pathlib.Path, required=True, help="path of the gdask binary")
    parser.add_argument("--checkout", type=pathlib.Path, required=True, help="path of the distributed repository")
    parser.add_argument("--table", type=pathlib.Path)
    parser.add_argument("--suite", choices=SUITES, default="client")
    parser.add_argument("--package", type=pathlib.Path, default=HERE.parents[1], help="directory that contains the gdask package")
    parser.add_argument("--quick", action="store_true", help=f"run only every {QUICK}th test")
    parser.add_argument("--processes", type=int, default=2 * (os.cpu_count() or 1), help="number of tests to run in parallel")
    parser.add_argument("tests", nargs="*", help="substrings of the test names to run; for select, the files to run")
    o = parser.parse_intermixed_args()
    reset_signals_in_children()  # distributed's tests stop their processes with SIGINT
    default_table, head, select_tests = SUITES[o.suite]
    o.table = o.table or default_table
    known = table.read(o.table)
    release = importlib.metadata.version("distributed")
    if o.action == "select":
        others = {t: r for t, r in known.items() if o.tests and not t.startswith(tuple(o.tests))}
        table.write(o.table, head, release, others | select_tests(o))
        return 0
    tests = [t for t in sorted(known) if known[t].outcome != "unknown" and (not o.tests or any(text in t for text in o.tests))]
    tests = tests[::QUICK] if o.quick else tests
    if not tests:
        parser.error(f"{o.table} has no matching tests; run `make dask-tests-select` to find the applicable ones")
    passed = {t for t in tests if known[t].outcome == "passed"}
    results = run_all(runner_of(o), tests)
    if o.suite == "client":
        require_gdask_client(results)
    if o.action == "update":
        table.write(o.table, head, release, known | {t: r for t, r in results.items() if known.get(t, r).outcome != "unstable"})
        return 0
    return report(results, known, passed)


def report(results: dict[str, table.Result], known: dict[str, table.Result], passed: set[str]) -> int:
    """Print the differences from the results table and return the exit code."""
    print(table.summary(results))
    for test in sorted(results):
        if known.get(test, results[test]).outcome == "unstable":
            print(f"recorded as unstable, and {results[test].outcome} in this run: {test}")
        elif results[test].outcome == "passed" and test not in passed:
            print(f"newly passing (run `make dask-tests-table` to record it): {test}")
    worse = sorted(test for test in passed if results[test].outcome != "passed")
    for test in worse:
        print(f"newly failing: {test}: {results[test].error}")
    return int(bool(worse))


if __name__ == "__main__":
    sys.exit(main())
