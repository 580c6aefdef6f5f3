"""A plugin that gdask's scheduler gives to Dask's workers, so that clients need not wait for small results.

The scheduler sends the text of this file; see checkedplugin.py.
"""

from __future__ import annotations

import pickle
from typing import Any

from gdask_compat import problem
from gdask_compat.importedcode import IMPORTS_TOPIC, tracker
from gdask_worker.checkedplugin import CheckedPlugin

LARGEST = 1000  # bytes of a result that travels with its report
LONGEST_DELAY = 0.05  # seconds that a report waits for others, while the worker has many more tasks
LONG_TASK = 0.01  # seconds after which a task is reported at once
PLAIN = frozenset([int, float, complex, bool, str, bytes, type(None)])
NOTHING = object()


def is_plain(value: Any) -> bool:
    """Whether Python's pickle says all of a value that Dask's own serialization would say."""
    kind = type(value)
    if kind is tuple or kind is list:
        return all(type(item) in PLAIN for item in value)
    if kind is dict:
        return all(type(key) in PLAIN and type(item) in PLAIN for key, item in value.items())
    if kind.__module__ == "numpy":
        return getattr(getattr(value, "dtype", None), "kind", "O") in "biufc"
    return kind in PLAIN


class SmallResults(CheckedPlugin):
    """Sends small results with the reports that their tasks have finished, and sends reports when they matter.

    Dask's workers send all that has come within 2 ms. That is long for a client that waits for one result, and short for
    thousands of tasks, which take less time if their reports and the tasks after them travel together.

    It also reports what the worker has imported, which must precede the results that depend on it.
    """

    name, part = "small-results", "import reports"

    def change(self, worker: Any) -> None:
        """Change what the worker does with a message for the scheduler."""
        send, state, stream = worker.batched_send, worker.state, worker.batched_stream
        imports = tracker()
        reported: Any = None

        def report_imports() -> None:
            nonlocal reported
            if reported != (imports.state(), worker.batched_stream):  # a new stream may lead to a new scheduler
                imports.scan()
                reported = imports.state(), worker.batched_stream
                send({"op": "log-event", "topic": IMPORTS_TOPIC, "msg": imports.report()})

        def send_with_imports(message: dict[str, Any]) -> None:
            if message["op"] in ("task-finished", "task-erred"):
                report_imports()
            send(message)

        def send_with_result(message: dict[str, Any]) -> None:
            if message["op"] == "task-finished" and message["nbytes"] <= LARGEST and not state.actors:
                data = getattr(worker.data, "fast", worker.data)  # what is on disk stays there
                value = data.get(message["key"], NOTHING)
                if is_plain(value):
                    message["gdask_value"] = pickle.dumps(value, 5)
            send_with_imports(message)
            if len(state.ready) <= len(stream.buffer) or took_long(message):
                stream.next_deadline = None
                stream.waker.set()

        self.warning = problem("small results")
        if self.warning:
            worker.batched_send = send_with_imports
        else:
            stream.interval = LONGEST_DELAY
            worker.batched_send = send_with_result


def took_long(message: dict[str, Any]) -> bool:
    """Whether the next report may not follow soon."""
    return any(s["stop"] - s["start"] > LONG_TASK for s in message.get("startstops", ()))
