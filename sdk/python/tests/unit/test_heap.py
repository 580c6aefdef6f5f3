"""Tests of how often a busy process returns its freed memory."""

from types import SimpleNamespace

import pytest

from gdask_tasks import memory


@pytest.mark.parametrize(("huge_pages", "fewest", "most"), [(False, 2, 15), (True, 25, 40)])
def test_most_tasks_reuse_the_blocks_of_earlier_ones(monkeypatch, huge_pages, fewest, most):
    state = SimpleNamespace(now=0, free=0, releases=0)

    def release():
        state.free = 0
        state.releases += 1

    monkeypatch.setattr(memory, "time", SimpleNamespace(monotonic=lambda: state.now, thread_time=lambda: 0))
    monkeypatch.setattr(memory.allocators, "release", release)
    monkeypatch.setattr(memory, "_huge_pages", huge_pages)
    heap = memory.Heap(threads=1)
    heap.release_huge_pages = release
    heap.overhead = lambda: state.free
    heap.next_check = heap.after_huge = heap.after_all = 0

    for _ in range(100):
        state.now += 0.02
        state.free = 32 << 20
        heap.release_excess()
    assert fewest <= state.releases <= most
