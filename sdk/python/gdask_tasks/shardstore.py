"""Hold the shards of P2P shuffles in memory, or in a file when memory is short.

A shard is the serialized part of one input partition that belongs to one output partition. The shards
that an input has for one worker are written once, back to back, as a segment. If that worker is on
this machine, it opens the segment's file through /proc instead of receiving its content.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import logging
import mmap
import os
import resource
import secrets
import tempfile
import threading
import weakref
from array import array
from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from gdask_program import memfd, sharedmemory
from gdask_program.frames import write_all
from gdask_tasks.footprint import footprint

logger = logging.getLogger("distributed.shuffle")

MIN_FILE_SIZE = 256 << 10  # bytes from which a segment is worth its own shared memory
LARGE_SHARD = 128 << 10  # bytes from which a shard is worth its own disk read
SHARD_OVERHEAD = 300  # bytes of Python objects for each shard in memory
SHORT_SHARE = 8  # when memory is short, 1/SHORT_SHARE of the budget remains, to gather small shards into large writes

Frames = Sequence[Any]  # the buffers that make up a shard
Handle = tuple[str, str, bool]  # a file's path in /proc, its unique name, and whether it is in memory

_descriptors: weakref.WeakSet[File | mmap.mmap] = weakref.WeakSet()  # each holds a file descriptor
_stores: weakref.WeakSet[Store] = weakref.WeakSet()
_stores_lock = threading.Lock()


def has_descriptors() -> bool:
    """Return whether shards may use more file descriptors. Most are left to tasks and connections."""
    return len(_descriptors) < resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 8


@functools.cache
def machine() -> str:
    """Return an identifier of this machine, or "" if this process does not share files."""
    with contextlib.suppress(OSError), open("/proc/sys/kernel/random/boot_id") as file:
        return file.read() if sharedmemory.AVAILABLE else ""
    return ""


class Unreadable(Exception):
    """Another worker's file cannot be opened, for example because that worker is in another container."""


class File:
    """An append-only file that has no path, so it disappears with its last user."""

    def __init__(self, descriptor: int, in_memory: bool) -> None:
        self.descriptor = descriptor
        self.in_memory = in_memory
        self.end = 0
        self.lock = threading.RLock()
        weakref.finalize(self, os.close, descriptor).atexit = False
        _descriptors.add(self)

    @classmethod
    def create(cls, directory: str | None) -> File:
        """Create a file in a directory, or in memory."""
        name = f"gdask-shards-{secrets.token_hex(16)}"
        if directory is None:
            return cls(memfd.create(name), True)
        descriptor, path = tempfile.mkstemp(prefix=name, dir=directory)
        os.unlink(path)
        return cls(descriptor, False)

    @classmethod
    def open(cls, handle: Handle) -> File:
        path, name, in_memory = handle
        with contextlib.suppress(OSError):
            if os.readlink(path) == name:  # in another PID namespace, the path belongs to an unrelated process
                file = cls(os.open(path, os.O_RDONLY), in_memory)
                if file.handle()[1] == name:  # the descriptor may have been reused in between
                    return file
        raise Unreadable(path)

    def handle(self) -> Handle:
        return f"/proc/{os.getpid()}/fd/{self.descriptor}", os.readlink(f"/proc/self/fd/{self.descriptor}"), self.in_memory

    def append(self, frames: Frames) -> int:
        """Write frames, and return their offset."""
        with self.lock:
            start = self.end
            write_all(self._write, list(frames))
            return start

    def _write(self, buffers: list[Any]) -> int:
        written = os.pwritev(self.descriptor, buffers, self.end)
        self.end += written
        return written

    def map(self) -> mmap.mmap:
        """Map the file. One in memory is mapped eagerly, so that the worker counts it as memory of this process."""
        flags = mmap.MAP_SHARED | (mmap.MAP_POPULATE if self.in_memory else 0)
        mapping = mmap.mmap(self.descriptor, 0, flags, mmap.PROT_READ)
        _descriptors.add(mapping)
        return mapping


class Shards(NamedTuple):
    """Shards for one worker. They are serialized one at a time, so that a large input is never copied as a whole."""

    frames: Iterable[tuple[Hashable, Frames]]  # with the output partition
    outputs: int
    nbytes: int  # an estimate


@dataclass
class Segment:
    """Consecutive shards, in a buffer or a file."""

    label: Hashable  # returned with each shard
    sizes: dict[Hashable, int]  # by output partition
    content: memoryview | File
    offset: int = 0

    @functools.cached_property
    def nbytes(self) -> int:
        return sum(self.sizes.values())

    def __sizeof__(self) -> int:  # for Dask's limit on unsent data
        return self.nbytes

    def view(self) -> memoryview:
        whole = memoryview(self.content.map()) if isinstance(self.content, File) else self.content
        return whole[self.offset : self.offset + self.nbytes]

    def ranges(self) -> Iterator[tuple[Hashable, int, int]]:
        """Yield each shard's output partition, start and size."""
        start = 0
        for output, size in self.sizes.items():
            yield output, start, size
            start += size


@dataclass(frozen=True)
class Budget:
    """Limits for the shards of all shuffles in this process."""

    shards: int  # bytes that they may use
    process: float  # footprint of the process in bytes above which memory is short

    def headroom(self) -> int:
        is_short = footprint() > self.process
        return self.shards // (SHORT_SHARE if is_short else 1) - sum(store.held_bytes for store in stores())

    def enforce(self) -> None:
        for store in sorted(stores(), key=lambda store: -store.held_bytes):
            if not store.held_bytes or self.headroom() >= 0:
                return
            store.spill()


class Store:
    """The shards that one worker has received in one shuffle run. It is safe for concurrent use.

    Shards are kept until the store is closed, because an output task may run again.
    """

    def __init__(self, directory: str, budget: Budget) -> None:
        self.directory = directory
        self.budget = budget
        self.lock = threading.RLock()
        self.closed = False
        self.overflowed = False  # from then on large shards bypass memory, where they would only wait to be copied again
        self.labels: list[Hashable] = []
        self.label_numbers: dict[Hashable, int] = {}  # equal labels are kept once, since they may hold many categories
        self.held: defaultdict[Hashable, list[tuple[int, memoryview]]] = defaultdict(list)  # label number and content, by output
        self.held_bytes = 0

        # Four numbers per shard: label, descriptor, offset and size. Objects would take too much memory in a large shuffle.
        self.written: defaultdict[Hashable, array[int]] = defaultdict(lambda: array("q"))
        self.files: dict[int, File] = {}  # by descriptor
        self.own_file: File | None = None
        self.opened: dict[Handle, File] = {}  # other workers' files on disk
        with _stores_lock:
            _stores.add(self)

    def file(self) -> File:
        with self.lock:
            self.own_file = self.own_file or File.create(self.directory)
            return self.own_file

    def open(self, handle: Handle) -> File:
        """Open another worker's file."""
        file = self.opened.get(handle) or File.open(handle)
        return file if file.in_memory else self.opened.setdefault(handle, file)

    def belongs_on_disk(self, nbytes: int, count: int) -> bool:
        if nbytes < LARGE_SHARD * count:
            return False
        self.overflowed = self.overflowed or self.budget.headroom() < nbytes
        return self.overflowed

    def pack(self, label: Hashable, shards: Shards, is_local: bool) -> Segment:
        """Write shards to a segment. `is_local` says that its recipient can open this process's files."""
        sizes: dict[Hashable, int] = {}

        def each_shard() -> Iterator[Frames]:
            for output, frames in shards.frames:
                sizes[output] = sum(map(len, frames))
                yield frames

        if is_local and self.belongs_on_disk(shards.nbytes, shards.outputs):
            file = self.file()
        elif is_local and shards.nbytes >= MIN_FILE_SIZE and machine() and has_descriptors():
            file = File.create(None)
        else:
            content = bytearray()
            for frame in itertools.chain.from_iterable(each_shard()):
                content += frame
            return Segment(label, sizes, memoryview(content))

        with file.lock:
            offset = file.end
            for frames in each_shard():
                file.append(frames)
        return Segment(label, sizes, file, offset)

    def add(self, segment: Segment) -> None:
        with self.lock:
            if self.closed:
                return

            label = self.label_numbers.setdefault(segment.label, len(self.labels))
            if label == len(self.labels):
                self.labels.append(segment.label)

            if isinstance(segment.content, File) and not segment.content.in_memory:
                self.record(label, segment, segment.content, segment.offset)
            elif self.belongs_on_disk(segment.nbytes, len(segment.sizes)):
                self.record(label, segment, self.file(), self.file().append([segment.view()]))
            else:
                self.hold(label, segment)
        self.budget.enforce()

    def record(self, label: int, segment: Segment, file: File, offset: int) -> None:
        self.files[file.descriptor] = file
        for output, start, size in segment.ranges():
            self.written[output].extend((label, file.descriptor, offset + start, size))

    def hold(self, label: int, segment: Segment) -> None:
        view = segment.view()
        if not has_descriptors():
            view = memoryview(bytes(view))
        for output, start, size in segment.ranges():
            self.held[output].append((label, view[start : start + size]))
            self.held_bytes += size + SHARD_OVERHEAD

    def spill(self) -> None:
        """Move all shards to disk, grouped by output. If that fails, they stay in memory."""
        with self.lock:
            if not self.held:
                return

            file = self.file()
            self.overflowed = True
            offset = file.append([view for shards in self.held.values() for _, view in shards])
            self.files[file.descriptor] = file

            for output, shards in self.held.items():
                for label, view in shards:
                    self.written[output].extend((label, file.descriptor, offset, len(view)))
                    offset += len(view)

            self.held.clear()
            self.held_bytes = 0

    def read(self, output: Hashable) -> list[tuple[Any, memoryview]]:
        """Return the label and content of an output's shards. A view keeps a whole segment or file alive."""
        self.budget.enforce()
        with self.lock:
            shards = [(self.labels[label], view) for label, view in self.held.get(output, ())]
            numbers = self.written.get(output, ())
            mappings = {descriptor: self.files[descriptor].map() for descriptor in set(numbers[1::4])}
            for label, descriptor, offset, size in zip(*[iter(numbers)] * 4):
                mapping = mappings[descriptor]
                skipped = offset % mmap.PAGESIZE
                mapping.madvise(mmap.MADV_WILLNEED, offset - skipped, size + skipped)  # a page fault would read other outputs too
                shards.append((self.labels[label], memoryview(mapping)[offset : offset + size]))
            return shards

    def close(self) -> None:
        with self.lock:
            self.closed = True
            self.held_bytes = 0
            self.own_file = None
            for collection in self.labels, self.label_numbers, self.held, self.written, self.files, self.opened:
                collection.clear()
        with _stores_lock:
            _stores.discard(self)


def stores() -> list[Store]:
    with _stores_lock:
        return list(_stores)


def release_memory() -> None:
    """Move all shards to disk, because the worker needs the memory."""
    for store in stores():
        try:
            store.spill()
        except OSError as e:
            logger.warning("failed to write shuffle data to %s, so it stays in memory: %s", store.directory, e)
