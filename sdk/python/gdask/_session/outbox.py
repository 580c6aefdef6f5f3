"""Track the messages that a client may have to resend to its scheduler."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Hashable, Iterator
from dataclasses import dataclass
from typing import Any

from gdask._session.loans import Loan
from gdask_pickle import size_of

Key = Hashable
Message = dict[str, Any]

GRAPHS = ("update-graph",)  # operations that create tasks; their "keys" field lists the keys the client wants
RELEASES = ("client-releases-keys", "cancel-keys")
MARKERS = 1000  # how many of the latest stream markers are kept
OVERHEAD = 500  # approximate bytes per message, excluding its payload


@dataclass(eq=False, slots=True)
class Graph:
    """A message that created tasks."""

    message: Message
    size: int
    keys: set[Key]  # keys whose definitions the scheduler may still need
    shared: tuple[Key, ...]  # keys that the client wanted already; the others begin a new life

    def resend(self, without: Collection[Key] = ()) -> Message:
        """Return a copy of the message that requests only the keys still needed."""
        return {**self.message, "keys": list(self.keys.difference(without))}


class Outbox:
    """Number a client's messages and keep them for as long as they may need to be resent.

    Messages that were in flight when the connection broke are resent on the next connection. The
    graph behind a future is kept until the scheduler forgets its tasks, so that a new scheduler can
    recompute them.
    """

    def __init__(self, limit: int) -> None:
        self.limit = limit  # maximum total size of the graphs, in bytes
        self.size = 0

        self.confirmed = 0  # number of messages known to have arrived
        self.unconfirmed: deque[tuple[Message, int]] = deque()  # (message, size)
        self.unconfirmed_size = 0
        self.actors: dict[Key, bool] = {}  # actors with futures or unconfirmed graphs, and whether each has been created

        self.graphs: dict[Graph, None] = {}  # in the order sent
        self.wanted: dict[Key, Graph | None] = {}  # None if created elsewhere, or if the graph was too large to keep
        self.redefined: dict[Key, int] = {}  # for each key, the generation whose graph replaces the kept one
        self.released: list[tuple[Key, Graph]] = []  # released keys that other tasks may still need
        self.queried: deque[list[tuple[Key, Graph]]] = deque()  # released keys awaiting the scheduler's reply

        self.in_background: set[Key] = set()  # keys passed to fire_and_forget
        self.topics: dict[str, Message] = {}
        self.markers: deque[Message] = deque(maxlen=MARKERS)  # requests to publish wait for these, also when they are repeated

    def add(self, message: Message) -> None:
        """Record a message."""
        operation = message["op"]
        size = OVERHEAD
        if operation in GRAPHS:
            size = data_size(message)
            self._add_graph(message, size)
        elif operation in RELEASES:
            for key in message["keys"]:
                if graph := self.wanted.pop(key, None):
                    self.released.append((key, graph))
        elif operation == "client-desires-keys":
            if message.get("client") == "fire-and-forget":
                self.in_background.update(message["keys"])
            else:
                for key in message["keys"]:
                    self.wanted.setdefault(key, None)
        elif operation in ("variable-future-received-confirm", "queue-future-release", "report-key") and "key" in message:
            self.wanted.setdefault(message["key"], None)
        elif operation == "publish_flush_batched_send":
            self.markers.append(message)
        elif operation == "subscribe-topic":
            self.topics[message["topic"]] = message
        elif operation == "gdask-modules":  # a new scheduler needs the latest one too
            self.topics[operation] = message
        elif operation == "unsubscribe-topic":
            self.topics.pop(message["topic"], None)

        self.unconfirmed.append((message, size))
        self.unconfirmed_size += size

    def _add_graph(self, message: Message, size: int) -> None:
        actors = self._actors_of(message)
        for key in actors:
            self.actors[key] = key in self.wanted and self.actors.get(key, False)  # after a release, the key names a new actor

        keys = set(message["keys"])
        for key in keys.intersection(self.redefined.copy()) if self.redefined else ():  # other threads add to it
            if self.redefined[key] <= message.get("gdask_generation", 0):
                del self.redefined[key]
                if before := self.wanted.pop(key, None):
                    self.released.append((key, before))

        if all(map(self.wanted.get, keys)):
            return  # the scheduler keeps the existing tasks
        if self.size + size > self.limit or actors:  # a recreated actor would have lost its state
            self.wanted.update(dict.fromkeys(keys - self.wanted.keys()))
            return

        if isinstance(message, Loan):
            message.kept_for(keys)
        graph = Graph(message, size, keys, tuple(filter(self.wanted.__contains__, keys)))
        self.graphs[graph] = None
        self.size += size

        for key in graph.shared:
            if before := self.wanted[key]:
                self.released.append((key, before))
        for key in keys:
            self.wanted[key] = graph

    def _actors_of(self, message: Message) -> Collection[Key]:
        """Return the actors that a message defines. A graph can repeat the task of an actor without marking it as one."""
        actors = message.get("actors")
        if not actors:
            return [task["key"] for task in message.get("gdask_tasks", ()) if task.get("actor") or task["key"] in self.actors]

        try:
            return set(actors)
        except TypeError:  # True, or a form that only the scheduler interprets
            return set(message["keys"])

    def forget_tasks(self) -> None:
        """Drop all graphs after a cluster restart."""
        self.size = 0
        for kept in (self.graphs, self.wanted, self.released, self.in_background):
            kept.clear()
        for queried in self.queried:
            queried.clear()

    # While connected

    def confirmation_request(self) -> Message | None:
        """Return a request for what the scheduler has received and still needs, or None if nothing is pending."""
        if not self.unconfirmed and not self.released:
            return None
        self.queried.append(self.released)
        self.released = []
        return {"op": "confirm-messages", "released": [key for key, _ in self.queried[-1]]}

    def count_request(self, urgent: bool) -> Message:
        """Return a request only for what the scheduler has received. Its size does not depend on the tasks that are waiting."""
        self.queried.append([])
        return {"op": "confirm-messages", "released": [], "urgent": urgent}

    def handle_confirmation(self, received: int, needed: Collection[Key]) -> None:
        """Drop the messages and graphs confirmed by the reply to the oldest request."""
        self.confirm(received)
        still = set(needed)
        for key, graph in self.queried.popleft() if self.queried else ():
            if key in still:
                self.released.append((key, graph))
                continue

            graph.keys.discard(key)
            self.in_background.discard(key)
            if not graph.keys and graph in self.graphs:
                del self.graphs[graph]
                self.size -= graph.size

    def confirm(self, received: int) -> bool:
        """Drop the messages up to the scheduler's count. Return False if that count is impossible unless it lost state."""
        if not 0 <= received - self.confirmed <= len(self.unconfirmed):
            return False
        for _ in range(received - self.confirmed):
            self.unconfirmed_size -= self.unconfirmed.popleft()[1]
        self.confirmed = received

        if self.actors:
            needed = {key for message, _ in self.unconfirmed for key in self._actors_of(message)}
            for key in self.actors.keys() - needed:
                if key not in self.wanted:
                    del self.actors[key]
        return True

    # After a reconnect

    def connection_lost(self) -> None:
        """Withdraw the pending requests, which will never be answered."""
        for queried in self.queried:
            self.released.extend(queried)
        self.queried.clear()

    def withdraw_lost_actors(self, surviving: Collection[Key]) -> None:
        """Replace the unconfirmed graphs that would create a lost actor again, without its state.

        The replacement only asks for a graph's keys, so the scheduler cancels those that it does not have.
        """
        lost = {key for key, created in list(self.actors.items()) if created}.difference(surviving)
        if not lost:
            return

        messages = deque[tuple[Message, int]]()
        for message, size in self.unconfirmed:
            if lost.isdisjoint(self._actors_of(message)):
                messages.append((message, size))
            else:
                messages.append(({"op": "client-desires-keys", "keys": list(message["keys"])}, size))
        self.unconfirmed = messages

    def not_received(self) -> list[Message]:
        """Return the messages for a scheduler that has all the confirmed ones."""
        return self._renumber(self.confirmed, [message for message, _ in self.unconfirmed])

    def handed_over(self) -> set[Key]:
        """Return the keys without a future that a scheduler runs, if they are needed, even after it has removed the client."""
        missing = [message for message, _ in self.unconfirmed]
        needed = {*self.wanted, *self.keys_of(missing)}
        for message in missing:
            if message["op"] == "client-desires-keys":
                needed.update(message["keys"])

        keys = self.in_background - needed
        if not any(message["op"] in GRAPHS for message in missing):
            for graph in reversed(self.graphs):
                if not needed.isdisjoint(graph.keys):  # it may depend on any earlier graph
                    break
                keys |= graph.keys
        return keys

    def replay(self, done: Collection[Key], received: int) -> list[Message]:
        """Return the messages for a scheduler that may lack any of the graphs.

        Numbering continues at `received`. Keys in `done` are not resubmitted.
        """
        recent = {id(message) for message, _ in self.unconfirmed}
        graphs = {id(graph.message): graph for graph in self.graphs}
        older = [graph.message for number, graph in graphs.items() if number not in recent]

        # An earlier graph must not define a key whose current life has a graph that was not kept, or was scattered.
        done = {*done, *(key for key, _ in self.released if key in self.wanted and self.wanted[key] is None)}

        messages: list[Message] = []
        defined: set[Key] = set()
        for message in (*older, *(message for message, _ in self.unconfirmed)):
            if graph := graphs.get(id(message)):
                message = graph.resend(done)
                if ended := defined.intersection(message["keys"]).difference(graph.shared):  # the scheduler would keep the first definition
                    messages.append({"op": "client-releases-keys", "keys": list(ended)})
                defined.update(message["keys"])
            messages.append(message)

        messages = [message for message in messages if message["op"] not in GRAPHS or message["keys"]]
        created = set(self.keys_of(messages))
        if background := list(self.in_background & created):
            messages.append({"op": "client-desires-keys", "keys": background, "client": "fire-and-forget"})
        if released := [key for key, _ in self.released if key not in self.wanted and key in created]:
            messages.append({"op": "client-releases-keys", "keys": released})
        return self._renumber(received, messages)

    def _renumber(self, received: int, missing: list[Message]) -> list[Message]:
        """Make `missing` the unconfirmed messages, together with those whose effect no journal records."""

        def is_renewed(message: Message) -> bool:
            if message["op"] == "unsubscribe-topic":
                return message["topic"] in self.topics
            return message["op"] in ("subscribe-topic", "publish_flush_batched_send")

        messages = [*self.topics.values(), *(message for message in missing if not is_renewed(message)), *self.markers]
        self.unconfirmed = deque((message, data_size(message)) for message in messages)
        self.confirmed = received
        self.unconfirmed_size = sum(size for _, size in self.unconfirmed)
        return messages

    def remove(self, unsendable: Message) -> None:
        """Drop a message that can never be sent."""
        self.unconfirmed = deque((message, size) for message, size in self.unconfirmed if message is not unsendable)
        self.unconfirmed_size = sum(size for _, size in self.unconfirmed)
        for graph in [graph for graph in self.graphs if graph.message is unsendable]:
            del self.graphs[graph]
            self.size -= graph.size
            self.wanted = {key: created_by for key, created_by in self.wanted.items() if created_by is not graph}

    @staticmethod
    def keys_of(messages: Collection[Message]) -> Iterator[Key]:
        """Return the keys of all tasks that the messages create."""
        return (key for message in messages if message["op"] in GRAPHS for key in message["keys"])


def outlives_client(message: Message) -> bool:
    """Return whether the message has an effect after its client has closed."""
    operation = message["op"]
    if operation == "client-desires-keys":
        return message.get("client") == "fire-and-forget"
    return operation in ("variable_delete", "queue-future-release") or (operation == "cancel-keys" and bool(message.get("force")))


def data_size(message: Message) -> int:
    """Estimate the memory used by a message, in bytes."""
    size = OVERHEAD
    if graph := message.get("expr_ser"):
        size += sum(map(frame_size, graph.frames))
    for task in message.get("gdask_tasks", ()):
        spec = task["run_spec"]
        size += len(packed) if (packed := getattr(spec, "packed", None)) else size_of(spec.header, spec.frames)
    return size


def frame_size(frame: Any) -> int:
    """Return the size of a frame in bytes."""
    return len(frame) if isinstance(frame, bytes) else memoryview(frame).nbytes


def with_own_data(message: Message) -> Message:
    """Return the message with copies of any buffers that the program could modify later, such as arrays."""
    if isinstance(message, Loan):  # the program is blocked for as long as they are needed
        return message

    if graph := message.get("expr_ser"):
        message = {**message, "expr_ser": copied(graph)}
    for task in message.get("gdask_tasks", ()):
        if task["run_spec"].frames:
            return {**message, "gdask_tasks": list(map(_with_own_frames, message["gdask_tasks"]))}
    return message


def _with_own_frames(task: Message) -> Message:
    return {**task, "run_spec": copied(task["run_spec"])} if task["run_spec"].frames else task


def copied(value: Any) -> Any:
    """Return a copy of a serialized value with immutable frames."""
    return type(value)(value.header, [frame if isinstance(frame, bytes) else bytes(frame) for frame in value.frames])
