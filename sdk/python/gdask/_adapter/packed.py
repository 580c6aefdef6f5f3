"""A compact form of a small run spec."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgpack
from distributed.protocol.serialize import Pickled


class Packed(Pickled):
    """A pickled value without frames, whose header is encoded already.

    The client keeps the tasks that it has sent. A plain Pickled consists of four objects that the garbage collector
    tracks, and with those, collections take a fifth of the time of a large submission.
    """

    frames: list[Any] = []  # shared, and never changed

    def __init__(self, header: dict[str, Any], pack: Callable[[Any], bytes]) -> None:
        header["num-sub-frames"] = 0
        self.packed = pack(header)

    @property
    def header(self) -> dict[str, Any]:
        """The header, for Dask's own encoder."""
        return dict(msgpack.unpackb(self.packed, use_list=False))
