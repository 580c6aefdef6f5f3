"""Configure this process's allocators, so that tasks reuse freed memory, and what they leave is returned.

Page faults dominate the cost of fresh memory, and a huge page costs a small fraction of the ordinary
pages that it replaces. So NumPy and Arrow share malloc's heap, which the worker backs with huge pages
(see engine/python_memory.go). Settings that the user has made in the environment take precedence.
"""

from __future__ import annotations

import ctypes
import gc
import mmap
import os
import re
import threading
import time

from gdask_program import allocators
from gdask_program.sharedmemory import pool

# mallopt parameters in glibc
M_TRIM_THRESHOLD = -1
M_MMAP_THRESHOLD = -3
NANNY_TRIM_THRESHOLD = "65536"  # Dask's default for MALLOC_TRIM_THRESHOLD_
WORKER_TUNABLES = re.compile(r"(glibc\.malloc\.(arena_max|hugetlb)=0x[0-9a-f]+:?)+")  # GLIBC_TUNABLES, if the worker has set it
REUSED = 16 << 20  # largest block size in bytes that malloc keeps for reuse

HUGE_PAGE = 2 << 20
MAX_BLOCKS = 64  # limit on the free blocks that are released individually

# Bytes of freed memory per thread above which whole huge pages are released, and all pages. The latter are slow to get back.
RELEASE_HUGE_ABOVE = 8 << 20
RELEASE_ALL_ABOVE = 28 << 20

MAX_REUSABLE = 64 << 20  # bytes per thread of temporary blocks that are kept in addition

SPARE_AGE = 0.4  # seconds that unused shared memory waits for another transfer, while tasks cannot use it

CHECK_INTERVAL = 0.01  # minimum seconds between checks for freed memory
CHECK_SHARE = 100  # checking takes at most 1/100 of the time
RELEASE_SHARE = 10  # releasing, and faulting the pages in again, takes at most 1/10

# About how many bytes of new pages the kernel provides per second.
FAULT_RATE = 2e9
HUGE_FAULT_RATE = 8e9

_huge_pages = False  # the worker has enabled them for malloc


def prepare() -> None:
    """Adjust the environment. Call this before anything imports Arrow."""
    global _huge_pages
    if WORKER_TUNABLES.fullmatch(os.environ.get("GLIBC_TUNABLES", "")):  # not meant for the subprocesses of tasks
        _huge_pages = "hugetlb" in os.environ.pop("GLIBC_TUNABLES")
    if allocators.glibc() and not any(name.startswith(("MIMALLOC_", "JE_ARROW_")) for name in os.environ):
        # With mimalloc, Arrow's default, only the thread that allocated a block can return it after another
        # thread has freed it. Arrow's I/O threads and idle task threads never do.
        os.environ.setdefault("ARROW_DEFAULT_MEMORY_POOL", "system")


def has_default_thresholds() -> bool:
    """Return whether the user has left it to gdask how much freed memory malloc keeps."""
    is_tuned = "MALLOC_MMAP_THRESHOLD_" in os.environ or re.search("(mmap|trim)_threshold", os.environ.get("GLIBC_TUNABLES", ""))
    return os.environ.get("MALLOC_TRIM_THRESHOLD_") == NANNY_TRIM_THRESHOLD and not is_tuned


def tune() -> None:
    """Tune malloc, unless the user has changed its defaults.

    The garbage collector keeps Python's thresholds. They count objects, and each object in a dead cycle may hold a large array.
    """
    if (library := allocators.glibc()) and has_default_thresholds():  # Dask's give every block of 128 kB or more fresh pages
        library.mallopt(M_MMAP_THRESHOLD, REUSED)
        library.mallopt(M_TRIM_THRESHOLD, 2 * REUSED)
    gc.freeze()  # imported modules are never collected


class Mallinfo(ctypes.Structure):
    """The result of glibc's mallinfo2."""

    _fields_ = tuple(
        (name, ctypes.c_size_t)
        for name in ("arena", "ordblks", "smblks", "hblks", "hblkhd", "usmblks", "fsmblks", "uordblks", "fordblks", "keepcost")
    )


class Heap:
    """Returns malloc's free memory between tasks.

    While results come and go, the next task's blocks often do not fit the gaps that earlier ones left, and the heap would
    grow around them. But while tasks leave no large results, each needs the temporary blocks that the previous one freed.
    Releasing those would not lower the peak, and every page would be zeroed again. A worker that is idle or near its
    limit releases everything anyway.
    """

    def __init__(self, threads: int) -> None:
        self.threads = threads
        self.library = c = ctypes.PyDLL(None)  # keeps the GIL, since waiting for it takes longer than these calls
        self.lock = threading.Lock()
        self.next_check = 0.0
        self.steady: int | None = None  # the allocated bytes at the last release, until they change
        self.after_release = 0  # the overhead after it
        self.temporary = 0  # bytes that the first tasks after it used and freed
        if not (allocators.glibc() and hasattr(c, "mallinfo2") and has_default_thresholds() and os.path.exists("/proc/self/statm")):
            self.next_check = float("inf")
            return

        pointer = ctypes.c_void_p
        size = ctypes.c_size_t
        c.mallinfo2.restype = Mallinfo
        c.malloc.restype = pointer
        c.malloc.argtypes = [size]
        c.free.restype = None
        c.free.argtypes = [pointer]
        c.madvise.argtypes = [pointer, size, ctypes.c_int]
        c.open_memstream.restype = pointer
        self.after_huge = self.after_all = self.overhead()  # the lowest overhead since each kind of release

    def release_excess(self) -> None:
        """Release free memory if much has accumulated. This is fast enough to call before every batch of tasks."""
        if time.monotonic() < self.next_check or not self.lock.acquire(blocking=False):
            return

        start = time.thread_time()
        released = False
        fault_seconds = 0.0
        try:
            pool.trim(SPARE_AGE)
            allocated, overhead = self.measure()
            kept = self.reusable(allocated, overhead)
            if _huge_pages and overhead > self.after_huge + kept + RELEASE_HUGE_ABOVE * self.threads:
                self.release_huge_pages()
                self.after_huge = self.overhead()
                fault_seconds += max(overhead - self.after_huge, 0) / HUGE_FAULT_RATE
                overhead = self.after_huge
                released = True

            if overhead > self.after_all + kept + RELEASE_ALL_ABOVE * self.threads:
                allocators.release()
                self.after_all = self.overhead()
                fault_seconds += max(overhead - self.after_all, 0) / FAULT_RATE
                overhead = self.after_all
                released = True

            if released:
                self.steady = allocated
                self.after_release = overhead
                self.temporary = 0

            self.after_huge = min(self.after_huge, overhead)
            self.after_all = min(self.after_all, overhead)
        except OSError:
            pass  # tasks have used up the file descriptors
        finally:
            share = RELEASE_SHARE if released else CHECK_SHARE
            cost = time.thread_time() - start + fault_seconds / self.threads
            self.next_check = time.monotonic() + max(CHECK_INTERVAL, share * cost)
            self.lock.release()

    def reusable(self, allocated: int, overhead: int) -> int:
        """Return how many free bytes the next tasks are expected to reuse."""
        if self.steady is None or abs(allocated - self.steady) > HUGE_PAGE // 2:
            self.steady = None
            return 0

        if not self.temporary:
            self.temporary = max(overhead - self.after_release, 0)
        return min(self.temporary, MAX_REUSABLE * self.threads)

    def overhead(self) -> int:
        return self.measure()[1]

    def measure(self) -> tuple[int, int]:
        """Return the bytes in allocated blocks, and the overhead: the resident private bytes that are not in them."""
        with open("/proc/self/statm", "rb", buffering=0) as f:
            _, resident, shared, *_ = map(int, f.read(256).split())
        info = self.library.mallinfo2()
        allocated = info.uordblks + info.hblkhd
        return allocated, (resident - shared) * mmap.PAGESIZE - allocated

    def release_huge_pages(self) -> None:
        """Release the huge pages that lie entirely within free blocks.

        malloc_trim would also split the huge pages at both ends of each block, making them slow to reuse.
        Each block is allocated first, so that no other thread can use it in the meantime.
        """
        c = self.library
        borrowed = []

        def borrow(size: int) -> None:
            if address := c.malloc(size):
                borrowed.append(address)
                first = -(-address // HUGE_PAGE) * HUGE_PAGE
                end = (address + size) // HUGE_PAGE * HUGE_PAGE
                c.madvise(first, max(end - first, 0), mmap.MADV_DONTNEED)

        try:
            for _ in range(MAX_BLOCKS):
                report = self.report()
                if report.count(b"<heap ") != 1:  # this thread cannot allocate from other arenas
                    return
                largest = max(map(int, re.findall(rb' to="(\d{7,})"', report)), default=0)
                if largest < HUGE_PAGE * 3 // 2:
                    break
                borrow(largest - 24)  # less the block's header

            if (top := c.mallinfo2().keepcost) >= 2 * HUGE_PAGE:  # the report omits the free end of the heap
                borrow(top - 64)
        finally:
            for address in borrowed:
                c.free(address)

    def report(self) -> bytes:
        """Return the output of malloc_info, which lists the sizes of free blocks in each arena."""
        c = self.library
        text = ctypes.c_void_p()
        length = ctypes.c_size_t()
        stream = ctypes.c_void_p(c.open_memstream(ctypes.byref(text), ctypes.byref(length)))
        if not stream:
            return b""

        c.malloc_info(0, stream)
        c.fclose(stream)
        report = ctypes.string_at(text, length.value)
        c.free(text)
        return report
