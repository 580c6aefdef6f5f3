"""Memory that this process and its worker read at the same pages, so that large values need not be sent.

It is files without a name, which are sent over the connection and mapped. Whoever has made a file writes into
it before anybody reads it, and uses it again when nobody does any more: each reader has an open file with a shared lock, and the
system removes the lock with the reader's last mapping. New memory would cost several times as much.
"""

from __future__ import annotations

import bisect
import contextlib
import fcntl
import mmap
import os
import resource
import sys
import threading
import time
import weakref
from typing import Any, Optional

from . import ledger, memfd
from .pages import is_unwritten
from .values import NUMBERS, SCALARS, Framed, MessageEncoder, numpy_if_loaded, type_name

SMALLEST = 256 << 10  # bytes of a frame from which on this is faster than sending

KEEP = 1.0  # seconds for which unused memory is kept to be used again

SPARE_SHARE = 16  # unused memory is limited to this fraction of the memory limit
SPARE = 256 << 20  # or to this many bytes if there is no limit

MADV_POPULATE_READ = 22  # Linux 5.14


def seal(file: int) -> None:
    """Keep others from changing a file, and from making it shorter."""
    fcntl.fcntl(file, memfd.F_ADD_SEALS, memfd.F_SEAL_SHRINK | memfd.F_SEAL_GROW | memfd.F_SEAL_SEAL | memfd.F_SEAL_FUTURE_WRITE)


def can_share() -> bool:
    """Tell whether memory can be shared: Linux can seal files from 5.1 on, and the user may have switched it off."""
    if os.environ.get("GDASK_CLUSTER__SHARED_MEMORY", "").strip().lower() in ("false", "no", "off", "0"):
        return False
    if sys.maxsize <= 1 << 32:
        return False
    try:
        file = memfd.create("gdask", memfd.MFD_CLOEXEC | memfd.MFD_ALLOW_SEALING)
    except OSError:
        return False
    try:
        seal(file)
    except OSError:
        return False
    finally:
        os.close(file)
    return True


AVAILABLE = can_share()


class Memory(mmap.mmap):
    """A mapped file. It is closed when nothing refers to the memory any more."""

    file = -1
    is_own = False  # made by this process, which writes into it
    start = 0  # the address of private memory: there this process may write, and then gets pages of its own
    reported = 0  # bytes that the ledger counts as mapped
    filled = 0  # bytes that this process has allocated; the pages after them use no memory
    populated = False  # the pages are in this process's page tables

    def __del__(self) -> None:
        ledger.add(-self.reported, -self.filled)
        if self.start:
            private_starts.remove(self.start)
        if self.file >= 0:
            os.close(self.file)

    def count_filled(self, n: int) -> None:
        if n > self.filled:
            ledger.add(allocated=n - self.filled)
            self.filled = n

    def open_for_reader(self) -> int:
        """Return a file for another process."""
        if not self.is_own:
            return os.dup(self.file)  # the lock of the one that was received belongs to both
        file = os.open(f"/proc/self/fd/{self.file}", os.O_RDONLY)
        fcntl.flock(file, fcntl.LOCK_SH)
        return file

    def has_readers(self) -> bool:
        try:
            fcntl.flock(self.file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
        fcntl.flock(self.file, fcntl.LOCK_UN)
        return False


mapped: weakref.WeakSet = weakref.WeakSet()  # all memory of this module

# Frames lead to their memory by way of objects that Python cannot follow, such as buffers of Arrow. So they are found by address.
private_starts: list = []  # sorted
private_at: weakref.WeakValueDictionary = weakref.WeakValueDictionary()  # by start


def has_room() -> bool:
    """Report whether one more file may be mapped. Each takes two of those that a process may open, and functions need some, too."""
    return len(mapped) < resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 4


def own(memory: Memory, file: int) -> Memory:
    """Have the file closed together with the memory."""
    memory.file = file
    mapped.add(memory)
    with contextlib.suppress(OSError):
        fcntl.fcntl(file, memfd.F_GET_SEALS)  # fails for a file on disk
        memory.reported = len(memory)
        ledger.add(mapped=len(memory))
    return memory


def map_file(file: int, private: bool) -> Memory:
    """Map a file that is not to change, and take it over."""
    size = os.fstat(file).st_size
    if not private:
        return own(Memory(file, size, mmap.MAP_SHARED, mmap.PROT_READ), file)
    import ctypes  # takes long, and only this needs it

    memory = Memory(file, size, mmap.MAP_PRIVATE, mmap.PROT_READ | mmap.PROT_WRITE)
    memory.start = ctypes.addressof(ctypes.c_char.from_buffer(memory))
    private_at[memory.start] = memory
    bisect.insort(private_starts, memory.start)
    return own(memory, file)


def read_frame(file: int, offset: int, length: int, private: bool = False) -> Any:
    """Return a part of a file of the worker, and take over the file."""
    try:
        if has_room():
            return memoryview(map_file(file, private))[offset : offset + length]
    except OSError:
        pass  # the system allows no more mappings
    with open(file, "rb") as f:
        f.seek(offset)
        return f.read(length)


class Pool:
    """The memory that this process has made."""

    def __init__(self) -> None:
        self.made: weakref.WeakSet = weakref.WeakSet()
        self.free: list = []  # memory that this process does not use, and since when; others may still read it
        self.lock = threading.Lock()  # of those who take something out of free
        self.trimming = False  # a thread gives up what was free for long
        self.limit = 0  # of the memory of this process in bytes, as the worker says; 0: none

    def take(self, n: int) -> Optional[Memory]:
        """Return memory for n bytes, or None if there can be no more of it."""
        return self._reuse(n) or self._create(n, None)

    def copy(self, frame: Any) -> Optional[Memory]:
        """Return memory that starts with a copy of a frame, or None if there can be no more of it."""
        memory = self._reuse(len(frame))
        if memory is None:
            return self._create(len(frame), frame)
        np = numpy_if_loaded()
        if np is None:
            memory[: len(frame)] = frame
        else:  # releases the GIL
            np.copyto(np.frombuffer(memory, np.uint8, len(frame)), np.frombuffer(frame, np.uint8))
        return memory

    def _reuse(self, n: int) -> Optional[Memory]:
        """Return unused memory for n bytes, unless much of it would be wasted."""
        with self.lock:
            for i in reversed(range(len(self.free))):
                memory = self.free[i][0]
                if n <= len(memory) and memory.filled <= n + n // 16 and not memory.has_readers():
                    del self.free[i]
                    break
            else:
                return None
        memory.count_filled(n)
        if not memory.populated:
            memory.populated = True
            with contextlib.suppress(OSError):  # page faults then do the same, more slowly
                memory.madvise(MADV_POPULATE_READ, 0, n)
        return memory

    def _create(self, n: int, content: Any) -> Optional[Memory]:
        with self.lock:
            self._shrink(n)
            if not has_room() or not self.fits(n):
                return None
            memory = _unsealed_memory(round_up(n))
            memory.count_filled(n)
            self.made.add(memory)
            if not self.trimming:
                self.trimming = True
                threading.Thread(target=self.trim_regularly, daemon=True).start()
        written = 0
        while content is not None and written < n:  # twice as fast as faulting in each page, but not possible once it is sealed
            written += os.pwrite(memory.file, memoryview(content)[written:], written)
        seal(memory.file)
        return memory

    def _shrink(self, needed: int = 0) -> None:
        """Free the oldest unused memory until little is left, or none if this process is near its limit. The caller holds the lock."""
        unused = sum(memory.filled for memory, _ in self.free)
        allowed = SPARE
        if unused and self.limit:
            allowed = min(self.limit // SPARE_SHARE, self.limit - (self._used() - unused) - needed)
        while self.free and unused > allowed:
            unused -= self.free.pop(0)[0].filled

    def _used(self) -> int:
        return own_bytes() + sum(memory.filled for memory in self.made)

    def fits(self, n: int) -> bool:
        """Report whether this process may take so many bytes more. A copy of a large result would otherwise end it.

        A quarter more than the limit is safe, as in Go.
        """
        return not self.limit or self._used() + n <= self.limit * 5 // 4

    def give_back(self, memory: Memory) -> None:
        """Let memory be used again. Python may call this at any time, when an array ends."""
        self.free.append((memory, time.monotonic()))
        if self.lock.acquire(blocking=False):  # this thread may be the one that holds it
            try:
                self._shrink()
            finally:
                self.lock.release()

    def trim_regularly(self) -> None:
        while True:
            time.sleep(KEEP)
            self.trim(KEEP)
            with self.lock:
                if not self.made:
                    self.trimming = False
                    return

    def trim(self, age: float) -> None:
        """Give up the memory that was free for so many seconds."""
        with self.lock:
            while self.free and time.monotonic() - self.free[0][1] >= age:
                del self.free[0]


def own_bytes() -> int:
    """Return the memory of this process that is in no file."""
    with contextlib.suppress(OSError), open("/proc/self/status", "rb") as f:  # fails if there are too many open files
        for line in f:
            if line.startswith(b"RssAnon:"):
                return int(line.split()[1]) << 10
    return 0


pool = Pool()


def round_up(n: int) -> int:
    """Return one of four sizes between two powers of two, so that values of similar sizes can use the same memory."""
    step = max(mmap.PAGESIZE, 1 << (max(n, SMALLEST) - 1).bit_length() - 3)
    return -(-max(n, SMALLEST) // step) * step


def new_memory(size: int) -> Memory:
    memory = _unsealed_memory(size)
    seal(memory.file)
    return memory


def _unsealed_memory(size: int) -> Memory:
    file = memfd.create("gdask", memfd.MFD_CLOEXEC | memfd.MFD_ALLOW_SEALING)
    try:
        os.ftruncate(file, size)
        memory = Memory(file, size, mmap.MAP_SHARED, mmap.PROT_READ | mmap.PROT_WRITE)
        memory.is_own = True
    except BaseException:
        os.close(file)
        raise
    return own(memory, file)


def share_frame(frame: Any) -> Optional[tuple]:
    """Return a file that has a frame, and where the frame begins there; None if the frame has to be sent.

    The caller closes the file.
    """
    try:
        place = place_of(frame)
        if place is not None:
            return place[0].open_for_reader(), place[1]
        memory = pool.copy(frame)
        if memory is None:
            return None
        file = memory.open_for_reader()
        pool.give_back(memory)
        return file, 0
    except OSError:  # no more files or memory
        return None


def place_of(frame: Any) -> Optional[tuple]:
    """Return the memory whose file has the content of a frame, and where that begins there."""
    memory = memory_of(frame)
    if memory is not None and not memory.start:
        return memory, address_of(frame) - address_of(memory)
    if not private_starts or numpy_if_loaded() is None:
        return None
    address = address_of(frame)
    after = bisect.bisect(private_starts, address)
    for start in private_starts[after - 1 : after]:  # other threads change the list meanwhile
        memory = private_at.get(start)
        if memory is None or len(frame) < len(memory) // 4:  # a small part would keep all of it for as long as others use that
            continue
        if start <= address <= start + len(memory) - len(frame) and is_unwritten(address, len(frame)):
            return memory, address - start
    return None


def private_copy(frame: Any) -> Optional[memoryview]:
    """Return a copy of a frame in shared memory, which is private to this process; None if there can be no more of it."""
    try:
        memory = pool.copy(frame) if numpy_if_loaded() is not None else None
        if memory is None:
            return None
        copy = read_frame(memory.open_for_reader(), 0, len(frame), private=True)
    except OSError:  # no more files or memory
        return None
    if type(copy) is not memoryview:
        return None
    weakref.finalize(copy.obj, pool.give_back, memory).atexit = False  # so long it counts as memory of this process
    return copy


def memory_of(frame: Any) -> Optional[Memory]:
    """Return the memory in which a frame lies, which an array may refer to by way of others."""
    np = numpy_if_loaded()
    while type(frame) is not Memory:
        if type(frame) is memoryview:
            frame = frame.obj
        elif np is not None and isinstance(frame, np.ndarray):
            frame = frame.base
        else:
            return None
    return frame


def address_of(buffer: Any) -> int:
    import numpy as np

    return np.frombuffer(buffer, np.uint8).__array_interface__["data"][0]


def share_value(v: Any) -> Any:
    """Return a result of a function with its large arrays in shared memory.

    So they are copied once, however many processes need them. What cannot be shared stays as it is.
    """
    try:
        if type(v) is bytes or type_name(v).startswith("pandas."):
            return _share_frames(v)
        return _share_arrays(v)
    except (OSError, RecursionError):  # no more files or memory, or a value that is pickled
        return v


def _share_frames(v: Any) -> Any:
    """Return bytes, or an object of pandas, in the form in which it arrives in another process.

    Functions of this process get it from there, too. An object whose data is not in arrays, such as texts, stays as it is.
    """
    np = numpy_if_loaded()
    if np is None or type(v) is bytes and len(v) < SMALLEST:
        return v
    e = MessageEncoder()
    e.user_value(v)
    is_large = [len(f) >= SMALLEST for f in e.frames]
    if not any(is_large) or type(v) is not bytes and is_large[1]:  # which is the pickle without the arrays
        return v
    frames = []
    for frame, large in zip(e.frames, is_large):
        if large and memory_of(frame) is None:
            memory = pool.copy(frame)
            if memory is None:
                return v
            frame = _read_only(np, memory, np.uint8, len(frame))
        frames.append(frame)
    return Framed([None, *frames], 1)


def _read_only(np: Any, memory: Memory, dtype: Any, n: int) -> Any:
    """Return the array to which all others in this memory refer. The memory can be used again when it ends."""
    whole = np.frombuffer(memoryview(memory).toreadonly(), dtype, n)
    weakref.finalize(whole, pool.give_back, memory).atexit = False
    return whole


def _share_arrays(v: Any) -> Any:
    if type(v) is list and not SCALARS.issuperset(map(type, v)):
        return [_share_arrays(x) for x in v]
    if type(v) is dict and not SCALARS.issuperset(map(type, v.values())):
        return {k: _share_arrays(x) for k, x in v.items()}
    np = numpy_if_loaded()
    if np is None or type(v) is not np.ndarray or v.nbytes < SMALLEST or v.dtype.name not in NUMBERS or memory_of(v) is not None:
        return v
    memory = pool.take(v.nbytes)
    if memory is None:
        return v
    dtype = v.dtype.newbyteorder("=")
    np.copyto(np.frombuffer(memory, dtype, v.size).reshape(v.shape), v)
    return _read_only(np, memory, dtype, v.size).reshape(v.shape)
