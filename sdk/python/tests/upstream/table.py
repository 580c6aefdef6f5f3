"""The results tables, `results*.txt`, with one line for each applicable upstream test.

The line for a failed test includes the error and a hand-written cause. Both are kept for as long as
the test fails. A test that fails only in some runs, for a cause outside gdask, is changed to "unstable" by hand.
"""

from __future__ import annotations

import collections
import dataclasses
import json
import pathlib
import re

HEAD = """\
# distributed's own tests with Dask's client and gdask's scheduler, written by `make dask-tests-table SUITES=scheduler`.
# A test applies when it uses a cluster from outside (see applies.py) and passes there with gdask's or Dask's scheduler.
# passed TEST, or: failed TEST | error | cause. The causes are written by hand, and kept.
# unknown TEST: it may apply, but was not run yet. `make dask-tests-select` runs all of them.
"""
HEAD_OF_WORKERS = """\
# distributed's own tests with workers of the class python, written by `make dask-tests-table SUITES=workers`.
# A test applies when it sees its workers as client.run does (see remote.py), and passes so with the class python or dask.
# passed TEST, or: failed TEST | error | cause.
"""
HEAD_OF_CLIENT = """\
# distributed's own tests with gdask.Client, gdask's scheduler and Dask's workers, written by `make dask-tests-table SUITES=client`.
# A client, actor or coordination test applies when it creates a client, and passes with Dask's client (see results.txt).
# passed TEST, or: failed TEST | error | cause. The causes are written by hand, and kept.
"""


@dataclasses.dataclass
class Result:
    outcome: str = "passed"  # or "failed", "skipped", "unstable", "unknown" (not run yet)
    error: str = ""
    cause: str = ""
    scheduler: bool = False  # whether the test started a scheduler
    inside: bool = False  # whether the test accessed state that clients cannot see
    gdask_client: bool = False  # whether the test created a gdask.Client


def read_results(file: pathlib.Path) -> dict[str, Result]:
    """Parse the plugin's output from one run and return the last result of each test."""
    found: dict[str, Result] = {}
    unfinished: set[str] = set()
    for line in file.read_text().splitlines() if file.exists() else ():
        report = json.loads(line)
        if report["when"] == "setup":
            found[report["test"]] = Result()
            unfinished.add(report["test"])
        result = found.setdefault(report["test"], Result())
        result.scheduler |= report.get("scheduler", False)
        result.inside |= report.get("inside", False)
        result.gdask_client |= report.get("gdask_client", False)
        if report["outcome"] == "failed":
            result.outcome, result.error = "failed", result.error or one_line(report.get("error", "no error"))
        elif report["outcome"] == "skipped" and result.outcome == "passed":
            result.outcome = "skipped"
        if report["when"] == "teardown":
            unfinished.discard(report["test"])
    for test in unfinished:
        found[test].outcome, found[test].error = "failed", "the process of the test died"
    return found


def one_line(error: str) -> str:
    """Condense an error to one line, removing the parts that vary between runs."""
    error = re.sub(r"0x[0-9a-f]{6,}|[0-9a-f]{8}-[0-9a-f-]{27}|[0-9a-f]{32}|(?<=:)\d{4,5}\b", "…", error)
    error = re.sub(r"/\S+/(?=distributed/tests/)", "", error)  # the checkout's directory
    error = " ".join(re.sub(r"after [\d.]+s", "", error).split())
    return error.replace(" | ", " / ")[:160]


def read(file: pathlib.Path) -> dict[str, Result]:
    found = {}
    for line in file.read_text().splitlines() if file.exists() else ():
        if line and not line.startswith("#"):
            outcome, _, rest = line.partition(" ")
            test, error, cause = (rest.split(" | ") + ["", ""])[:3]
            found[test] = Result(outcome, error, cause)
    return found


def write(file: pathlib.Path, head: str, release: str, results: dict[str, Result]) -> None:
    before = read(file)
    lines = []
    for test, result in sorted(results.items()):
        if result.outcome in ("passed", "unknown"):
            lines.append(f"{result.outcome} {test}")
        else:
            cause = before.get(test, Result()).cause
            outcome = "unstable" if result.outcome == "unstable" else "failed"
            lines.append(" | ".join([f"{outcome} {test}", result.error, cause]).rstrip(" |"))
    head += f"#\n# distributed {release}: {summary(results)}\n"
    for name, (passed, count, unknown) in sorted(by_file(results).items()):
        head += f"# {passed:4} of {count:4}  {name}" + (f" ({unknown} not run)" if unknown else "") + "\n"
    file.write_text(head + "\n".join(lines) + "\n")


def by_file(results: dict[str, Result]) -> dict[str, tuple[int, int, int]]:
    """Return the number of tests passed, run and not run for each file."""
    counts: dict[str, collections.Counter] = collections.defaultdict(collections.Counter)
    for test, result in results.items():
        counts[test.partition("::")[0]][result.outcome] += 1
    return {name: (c["passed"], c.total() - c["unknown"], c["unknown"]) for name, c in counts.items()}


def summary(results: dict[str, Result]) -> str:
    passed, count, unknown = map(sum, zip(*by_file(results).values())) if results else (0, 0, 0)
    text = f"{passed} of {count} tests pass, {100 * passed / max(count, 1):.1f} %"
    return text + (f"; {unknown} were not run" if unknown else "")
