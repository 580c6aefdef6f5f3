"""An alias of gdask.customclass, which replaces this module in sys.modules. Hosts and pickles use this name."""

from gdask.customclass import CurrentTask, Task, WorkerClass, WorkerInfo, current_task

__all__ = ["CurrentTask", "Task", "WorkerClass", "WorkerInfo", "current_task"]
