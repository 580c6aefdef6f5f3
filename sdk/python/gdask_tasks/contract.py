"""Types of the messages exchanged with the Go worker, as specified in sdk/programhost/CONTRACT.md.

Import this module only under TYPE_CHECKING. At run time, messages are plain dicts that omit empty
fields, and msgpack arrays are decoded as tuples.
"""

from __future__ import annotations

from typing import Any, TypedDict


class Welcome(TypedDict, total=False):
    """The worker's reply to the hello message."""

    version: int
    worker: str
    name: Any  # a string, until startup.start converts the name of a numbered worker to an int
    scheduler: str
    local_directory: str
    threads: int
    connections: int
    log_level: str
    shared_memory: bool
    large_values: bool
    security: bytes
    profile_interval: float
    memory_target: int


class Input(TypedDict, total=False):
    """A dependency of a run, given as a handle, an encoded value, or both."""

    key: Any
    handle: int
    value: Any


class Origin(TypedDict, total=False):
    """Who submitted a task, and how often it has run."""

    client: str
    attempt: int
    batch: int
    batch_name: str
    batch_index: int
    resources: dict[str, float]


class RunSpec(TypedDict, total=False):
    """A request to run a task once."""

    id: int
    key: Any
    call: Any
    inputs: tuple[Input, ...]
    timeout: float
    priority: tuple[float, ...]
    annotations: Any
    modules: str
    actor: bool
    assigned: dict[str, str]
    origin: Origin


class Cancel(TypedDict):
    """A request to cancel a run."""

    run: int
    cause: str


class Request(TypedDict, total=False):
    """A request in either direction. An ID of 0 means that no reply is expected."""

    id: int
    op: str
    run: int
    body: Any


class Answer(TypedDict, total=False):
    """The reply to a Request."""

    id: int
    body: Any
    error: str


class Stop(TypedDict):
    """A request to exit."""

    patience: float  # seconds to wait for running tasks


class ToHost(TypedDict, total=False):
    """A message from the worker."""

    welcome: Welcome
    release: tuple[int, ...]
    runs: tuple[RunSpec, ...]
    keep: tuple[Input, ...]
    get: tuple[int, ...]
    exact: bool
    no_files: bool
    recipient: str
    serializers: tuple[str, ...]
    cancel: tuple[Cancel, ...]
    connect: int
    heap_limit: int
    request: Request
    answer: Answer
    stop: Stop

    # Added by Connection.receive.
    frames: list[Any]
    files_lost: bool


class Failure(TypedDict, total=False):
    """The exception raised by a run."""

    text: str
    traceback: str
    exception: Any
    pickled_traceback: bytes
    input: Any
    errors: bytes


# The outcome of a run. This uses the functional syntax because "class" is a keyword.
Result = TypedDict(
    "Result",
    {
        "run": int,
        "outcome": str,
        "kept": bool,
        "value": Any,
        "type": str,
        "class": bytes,
        "nbytes": int,
        "start": int,
        "stop": int,
        "thread": int,
        "pickled": bytes,
        "failure": Failure,
        "metadata": Any,
    },
    total=False,
)
