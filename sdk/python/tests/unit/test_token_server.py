"""What a Dask worker reads from a peer that has not authenticated."""

import asyncio
import io
import tracemalloc
from types import SimpleNamespace

import pytest
from distributed.comm.core import CommClosedError
from distributed.protocol.utils import pack_frames

from gdask_token import server


def read_plain(frame):
    message = pack_frames([frame])
    source = io.BytesIO(len(message).to_bytes(8, "little") + message)

    async def read_bytes(size):
        return source.read(size)

    comm = SimpleNamespace(stream=SimpleNamespace(read_bytes=read_bytes), peer_address="peer")
    return asyncio.run(server._read_plain(comm))


def test_read_plain_accepts_map():
    assert read_plain(b"\x81\xa2op\x92\x01\x02") == {"op": (1, 2)}


def test_read_plain_allocates_only_for_items_that_are_present():
    nested = b"\xdc\x40\x00" * 400 + bytes(0x4000)  # all arrays claim the same bytes

    tracemalloc.start()
    try:
        with pytest.raises(CommClosedError):
            read_plain(nested)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert peak < 8 * 2**20
