"""Tests that system calls stay within the limits of macOS: less than 2 GiB, and 1024 buffers."""

import array
import mmap
import os
import threading
import types

import pytest

from gdask_program import frames
from gdask_tasks import shardstore

GIB = 1 << 30


def untouched(size):
    """Return a buffer that takes no memory."""
    return memoryview(mmap.mmap(-1, size, mmap.MAP_PRIVATE, mmap.PROT_READ))


def checked_size(buffers):
    size = sum(map(len, buffers))
    assert size < 2 * GIB and len(buffers) <= 1024
    return size


@pytest.mark.parametrize("sizes", [[5 * GIB], [2 * GIB], [16, GIB - 1, GIB - 1, GIB - 1], [4 << 20] * 3000])
def test_write_large_values_in_chunks(monkeypatch, sizes):
    calls = []

    def sendmsg(buffers, control):
        calls.append((checked_size(buffers), bool(control)))
        return calls[-1][0]

    memory = untouched(max(sizes))
    connection = types.SimpleNamespace(socket=types.SimpleNamespace(sendmsg=sendmsg), sending=threading.Lock())
    frames.Connection.send_parts(connection, [memory[:size] for size in sizes], array.array("i", [0]))
    assert sum(size for size, _ in calls) == sum(sizes)
    assert [has_files for _, has_files in calls] == [True] + [False] * (len(calls) - 1)

    monkeypatch.setattr(os, "pwritev", lambda _file, buffers, _offset: checked_size(buffers))
    file = shardstore.File(os.open(os.devnull, os.O_WRONLY), False)
    file.append([memory[:size] for size in sizes])
    assert file.end == sum(sizes)


def test_read_large_values_in_chunks():
    socket = types.SimpleNamespace(recvmsg_into=lambda buffers, *_: (checked_size(buffers), [], 0, None))
    assert frames.Input(socket).readinto(untouched(3 * GIB)) > 0


@pytest.mark.parametrize("accepted", [1, 3, 7, 100])
def test_write_partial_preserves_order(monkeypatch, accepted):
    def write(buffers):
        data = b"".join(buffers)[:accepted]
        written.extend(data)
        return len(data)

    monkeypatch.setattr(frames, "MOST_BYTES", 5)
    monkeypatch.setattr(frames, "MOST_BUFFERS", 2)
    written, parts = bytearray(), [b"", b"", b"", b"a", b"bcdefghijklmn", b"", bytearray(b"opqrs"), b"tuvw", b"xyz", b""]
    frames.write_all(write, list(parts))
    assert written == b"".join(parts)
