"""The messages of gdask/graph/v1, written and read by hand.

Large ones travel in parts, since gRPC keeps several copies of each message. A part says how many
bytes its last frame lacks, and the next part goes on with them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from gdask_plugin.codec import Message, fields

PART = 2 << 20  # bytes of a large message that travel at once


def cut(frames: Iterable, size: int = PART) -> Iterator[tuple[list, int]]:
    """The frames in parts, at least one, each with the number of bytes that its last frame lacks."""
    part: list = []
    room = size
    for frame in frames:
        if len(frame) > room:
            frame = memoryview(frame).cast("B")
        while len(frame) > room:
            part.append(frame[:room])
            yield part, len(frame) - room
            part, frame, room = [], frame[room:], size
        part.append(frame)
        room -= min(room, len(frame) + 8)  # which is more than the frame's own header
    yield part, 0


class Joiner:
    """Puts the parts of a message together again."""

    def __init__(self) -> None:
        self.frames: list = []
        self.rest = 0  # bytes that the last frame lacks

    def add(self, part: Iterable[memoryview], rest: int) -> None:
        for frame in part:
            if not self.rest:
                self.frames.append(frame)
                continue
            done = len(self.frames[-1]) - self.rest
            self.frames[-1][done : done + len(frame)] = frame
            self.rest -= len(frame)
        if rest and not self.rest:  # moved once, since it may take most of the memory
            begun = self.frames[-1]
            self.frames[-1] = memoryview(bytearray(len(begun) + rest))
            self.frames[-1][: len(begun)] = begun
            self.rest = rest
        if self.rest != rest:
            raise ValueError(f"invalid message part: declares {rest} remaining bytes for its last frame, expected {self.rest}")


def read_request(parts: Iterable[bytes]) -> list[memoryview]:
    """The frames of a ReadRequest that comes in parts."""
    joiner = Joiner()
    for message in parts:
        joiner.add(*frames_and_rest(message))
    return joiner.frames


def frames_and_rest(message: bytes) -> tuple[list[memoryview], int]:
    frames, rest = [], 0
    for number, value in fields(message):
        if number == 1:
            frames.append(value)
        elif number == 2:
            rest = value
    return frames, rest


def read_responses(tasks: Iterable, size: int = PART) -> Iterator[bytes]:
    """The parts of a ReadResponse with these tasks, of about so many bytes."""
    packed: list[bytes] = []
    room = size
    for t in tasks:
        for i, (run_spec, rest) in enumerate(cut(t.run_spec, size)):
            packed.append(Message().all_bytes(3, run_spec).encode() if i else task(t, run_spec))
            room -= len(packed[-1])
            if rest or room <= 0:
                yield Message().all_bytes(1, packed).integer(3, rest).encode()
                packed, room = [], size
    if packed:
        yield Message().all_bytes(1, packed).encode()


def task(t, run_spec: list) -> bytes:
    """A reader.Task to the message Task, with the first frames of its run spec."""
    m = Message().bytes(1, t.key).all_bytes(2, t.dependencies).all_bytes(3, run_spec)
    m.integer(4, t.order).double(5, t.priority).integer(6, t.retries)
    for worker in t.workers:
        m.text(7, worker)
    m.integer(8, int(t.allow_other_workers))
    for name, amount in t.resources.items():
        m.bytes(9, Message().text(1, name).double(2, amount).encode())
    for step in t.steps:
        m.text(12, step)
    return m.integer(10, int(t.actor)).all_bytes(11, t.annotations).encode()


def read_error(text: str, exception: bytes, traceback: bytes, traceback_text: str) -> bytes:
    error = Message().text(1, text).bytes(2, exception).bytes(3, traceback)
    return Message().bytes(2, error.text(4, traceback_text).encode()).encode()


def scheduler_message(call: int, answer: bool, frames: Iterable) -> Iterator[bytes]:
    """The parts of a SchedulerMessage."""
    for part, rest in cut(frames):
        yield Message().integer(1, call).integer(2, int(answer)).all_bytes(3, part).integer(4, rest).encode()


def read_scheduler_messages(parts: Iterable[bytes]) -> Iterator[tuple[int, bool, list[memoryview]]]:
    """The whole messages that come in parts: their number, whether they are answers, and their frames."""
    begun: dict[tuple[int, bool], Joiner] = {}
    for message in parts:
        call, answer, frames, rest = read_scheduler_message(message)
        joiner = begun.pop((call, answer), None) or Joiner()
        joiner.add(frames, rest)
        if rest:
            begun[call, answer] = joiner
        else:
            yield call, answer, joiner.frames


def read_scheduler_message(message: bytes) -> tuple[int, bool, list[memoryview], int]:
    """A part of a SchedulerMessage: its fields in their order."""
    call, answer, frames, rest = 0, False, [], 0
    for number, value in fields(message):
        if number == 1:
            call = value
        elif number == 2:
            answer = bool(value)
        elif number == 3:
            frames.append(value)
        elif number == 4:
            rest = value
    return call, answer, frames, rest
