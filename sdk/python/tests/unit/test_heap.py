"""Tests of when a busy process returns its freed memory."""

from types import SimpleNamespace

import pytest

from gdask_tasks import memory

MB = 1 << 20


class Process:
    """A heap with simulated memory and time."""

    def __init__(self, monkeypatch, huge_pages):
        self.now = self.allocated = self.free = self.releases = 0
        monkeypatch.setattr(memory, "time", SimpleNamespace(monotonic=lambda: self.now, thread_time=lambda: 0))
        monkeypatch.setattr(memory.allocators, "release", self.release)
        monkeypatch.setattr(memory, "_huge_pages", huge_pages)

        self.heap = memory.Heap(threads=1)
        self.heap.release_huge_pages = self.release
        self.heap.measure = lambda: (self.allocated, self.free)
        self.heap.next_check = self.heap.after_huge = self.heap.after_all = 0

    def release(self):
        self.free = 0
        self.releases += 1

    def finish_task(self, allocated, free, seconds=0.2):
        self.now += seconds
        self.allocated = allocated * MB
        self.free = free * MB
        self.heap.release_excess()


@pytest.fixture(params=[False, True], ids=["small pages", "huge pages"])
def process(request, monkeypatch):
    return Process(monkeypatch, request.param)


def test_tasks_reuse_the_temporary_blocks_of_earlier_ones(process):
    for _ in range(100):
        process.finish_task(allocated=50, free=32, seconds=0.02)
    assert process.releases == 1


def test_gaps_that_tasks_cannot_use_are_released(process):
    for _ in range(3):
        process.finish_task(allocated=50, free=30)
    assert process.free

    process.finish_task(allocated=50, free=60)
    assert not process.free


def test_temporary_blocks_are_released_once_results_grow(process):
    for _ in range(3):
        process.finish_task(allocated=50, free=30)
    process.finish_task(allocated=58, free=30)
    assert not process.free


def test_growing_results_leave_no_room_for_free_memory(process):
    for allocated in range(50, 150, 10):
        process.finish_task(allocated, free=30)
        assert not process.free


def test_releases_take_a_small_share_of_the_time(process):
    for _ in range(100):
        process.finish_task(allocated=50, free=300, seconds=0.02)
    assert 2 <= process.releases <= 10
