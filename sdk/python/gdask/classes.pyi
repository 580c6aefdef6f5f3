# For type checkers: hosts import gdask.customclass by this alias, which every release has.

from gdask.customclass import Batch, CurrentTask, Task, WorkerClass, WorkerInfo, current_task, get_worker_class

__all__ = ["Batch", "CurrentTask", "Task", "WorkerClass", "WorkerInfo", "current_task", "get_worker_class"]
