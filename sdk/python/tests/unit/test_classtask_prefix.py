"""The prefix that a worker class sees."""

from __future__ import annotations

import pytest

from gdask_tasks.classtasks import ClassTask, WorkerCall


@pytest.mark.parametrize(("origin", "prefix"), [({"batch": 2}, "touch"), ({}, "touch#2")])
def test_only_a_batch_loses_its_number(origin: dict[str, int], prefix: str) -> None:
    call = WorkerCall({"key": "touch#2-1", "runtime": "command", "origin": origin, "annotations": None})
    assert ClassTask(call, [], None).prefix == prefix
