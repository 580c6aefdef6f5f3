"""The names of crashsafequeues.py that the gdask package imports.

In a task, the package gets the host's copy of gdask_compat, which may be from another release.
"""

from gdask_compat.crashsafequeues import OPERATIONS, Coordinator, WaitingScheduler

__all__ = ["OPERATIONS", "Coordinator", "WaitingScheduler"]
