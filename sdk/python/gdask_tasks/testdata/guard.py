"""A worker class for class_test.go. A task's annotation selects what it does."""

import os
from pathlib import Path

import gdask


class Guard(gdask.WorkerClass):
    directory: Path

    def setup(self):
        os.environ["SET_BY_CLASS"] = self.worker.name

    def execute(self, task):
        action = task.annotations.get("action")
        if action == "deny":
            raise PermissionError(f"{task.runtime} task {task.prefix} is not allowed")
        if action == "reserve":
            assert (task.resources, task.threads, task.memory) == ({}, 1, 4096)
        if action == "replace":
            return 1
        if action == "secede":
            calls = []
            result = task.on_secede(lambda: calls.append("seceded"), lambda: calls.append("rejoined")).run()
            assert calls == ["seceded", "rejoined"], calls
            return result
        try:
            return task.run({"attempt": "1"})
        except Exception:
            if action != "retry":
                raise
            return task.run({"attempt": "2"})
        except BaseException:
            (self.directory / "cancelled").touch()
            raise

    def teardown(self):
        (self.directory / "torn down").touch()
