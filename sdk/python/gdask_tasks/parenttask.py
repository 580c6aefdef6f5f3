"""Name the task that submits a graph, so that admission plugins learn whose graph it is.

Dask's `thread_state.key` is missing in coroutines, and holds a method's name in actors.
"""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from distributed.protocol.serialize import to_serialize

from gdask_tasks.results import ordinary
from gdask_tasks.run import context_run

_actor: ContextVar[Any] = ContextVar("actor", default=None)


def key() -> Any:
    """Return the key of the actor or task that the caller runs in, or None."""
    run = context_run.get()
    return _actor.get() or (run.key if run else None)


def follow_actors(worker: Any, finished: Callable[[Any], None]) -> None:
    """Make `key` work in the methods of a worker's actors, and call `finished` with the actor's key after each."""
    execute = worker.handlers["actor_execute"]
    submit = worker.executors["actor"].submit

    async def execute_as(actor: Any = None, **fields: Any) -> Any:
        _actor.set(actor)  # each request has its own context
        try:
            reply = await execute(actor=actor, **fields)
        except Exception:
            raise
        except BaseException as e:  # from an async method; it would stop the event loop, or leave the caller waiting
            reply = {"status": "error", "exception": to_serialize(ordinary(e))}
        finished(actor)
        return reply

    def call_as(actor: Any, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        _actor.set(actor)  # a copy of the whole context would hide what earlier methods have set in this thread
        try:
            return function(*args, **kwargs)
        except Exception:
            raise
        except BaseException as e:
            raise ordinary(e) from None

    worker.handlers["actor_execute"] = execute_as
    worker.executors["actor"].submit = lambda *args, **kwargs: submit(call_as, _actor.get(), *args, **kwargs)
