"""An alias of gdask.customclass, which replaces this module in sys.modules. Hosts and pickles use this name."""

from gdask.customclass import Batch, CurrentTask, Task, WorkerClass, WorkerInfo, current_task, get_worker_class

__all__ = ["Batch", "CurrentTask", "Task", "WorkerClass", "WorkerInfo", "current_task", "get_worker_class"]
