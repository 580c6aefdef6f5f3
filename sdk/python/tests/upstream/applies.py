"""Determine which of distributed's tests use a cluster only from the outside.

A test qualifies if it gets a cluster from a decorator such as @gen_cluster, a fixture or a call to
cluster(), and reads only the scheduler attributes that `outside.Scheduler` provides. Uses that are
not visible in the test's source, such as in a helper that is passed the scheduler, raise
`InsideError` at run time.
"""

from __future__ import annotations

import ast
import inspect
import textwrap

from upstream import outside, outsideworker, remote

FIXTURES = {"cluster_fixture", "tls_cluster"}
SCHEDULER = "s"  # parameter name used by all of these tests
WORKERS = {"a", "b", "w", "w1", "w2", "w3"}  # conventional names of worker variables
ATTRIBUTES = {name for name in dir(outside.Scheduler) if not name.startswith("_")} | outside.REQUESTS | {"address", "status"}


def reason_not(item) -> str:
    """Return the reason a collected test does not apply, or "" if it applies."""
    if item.path.name == "test_utils_test.py":
        return "tests the test utilities"
    function = inspect.unwrap(item.function)
    source = ast.parse(textwrap.dedent(inspect.getsource(function))).body[0]
    called = {ast.unparse(node.func) for node in ast.walk(source) if isinstance(node, ast.Call)}
    decorated = any("cluster" in ast.unparse(d) for d in source.decorator_list)
    if not (decorated or "cluster" in called or FIXTURES & set(item.fixturenames)):
        return "does not use a test cluster"
    if decorated and SCHEDULER in inspect.signature(function).parameters:
        inside = sorted({node.attr for node in ast.walk(source) if is_scheduler_attribute(node)} - ATTRIBUTES)
        if inside:
            return f"Scheduler.{inside[0]}"
    return ""


def reason_not_for_workers(item) -> str:
    """Return the reason a scheduler test does not apply to out-of-process workers, or "" if it applies."""
    source = ast.parse(textwrap.dedent(inspect.getsource(inspect.unwrap(item.function)))).body[0]
    for node in ast.walk(source):
        worker, *path = ast.unparse(node).split(".") if isinstance(node, ast.Attribute) else [""]
        if worker in WORKERS and path[0] not in dir(outsideworker.Worker) and not remote.is_seen(tuple(path[:-1]), path[-1]):
            return ".".join(["Worker", *path])
    return ""


def is_scheduler_attribute(node: ast.AST) -> bool:
    return isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id == SCHEDULER
