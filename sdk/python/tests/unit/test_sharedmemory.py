"""Tests of the pool of shared memory."""

import os
import sys

import pytest

from gdask_program import ledger, sharedmemory

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux shares memory")

MB = 1 << 20


@pytest.fixture
def pool(monkeypatch):
    ledger.start()
    monkeypatch.setattr(sharedmemory, "own_bytes", lambda: 100 * MB)
    pool = sharedmemory.Pool()
    pool.trimming = True  # no thread frees memory by age
    return pool


def test_python_without_memfd_create_shares_sealed_memory(pool, monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    assert sharedmemory.can_share()

    memory = pool.copy(b"a" * MB)
    assert os.pread(memory.file, 2, 0) == b"aa" and not os.get_inheritable(memory.file)
    with pytest.raises(PermissionError):
        os.pwrite(memory.file, b"b", 0)


def test_pool_reuses_similar_sizes(pool):
    first = pool.copy(b"a" * 2 * MB)
    pool.give_back(first)
    assert pool.copy(b"b" * (2 * MB - MB // 5)) is not first
    assert pool.copy(b"c" * (2 * MB - 1)) is first
    assert first[: 2 * MB - 1] == b"c" * (2 * MB - 1)


@pytest.mark.parametrize("limit, kept", [(160 * MB, 10), (103 * MB, 3), (99 * MB, 0)])
def test_pool_limits_unused_memory(pool, limit, kept):
    taken = [pool.take(MB) for _ in range(12)]
    pool.limit = limit
    while taken:
        pool.give_back(taken.pop())
    assert len(pool.free) <= kept
    assert bool(pool.free) == bool(kept)


def test_ledger_counts_allocations(pool):
    before = ledger._fields[ledger.ALLOCATED]
    memory = pool.copy(bytes(MB + 4096))
    assert ledger._fields[ledger.ALLOCATED] - before == MB + 4096
    del memory
    assert ledger._fields[ledger.ALLOCATED] == before
