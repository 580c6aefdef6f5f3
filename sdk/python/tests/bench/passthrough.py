"""The Python worker class that classes.py measures."""

from typing import Any

import gdask


class Passthrough(gdask.WorkerClass):
    def execute(self, task: gdask.Task) -> Any:
        return task.run()
