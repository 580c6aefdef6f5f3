"""Protocol buffer messages, written and read by hand.

Generated code would tie plugins to one range of protobuf versions, and they have to live in whatever
environment the user's own code needs.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from typing import Any


def varint(n: int) -> bytes:
    n &= (1 << 64) - 1  # negative numbers travel as ten bytes
    out = bytearray()
    while n > 0x7F:
        out.append(n & 0x7F | 0x80)
        n >>= 7
    out.append(n)
    return bytes(out)


def read_varint(data: memoryview, at: int) -> tuple[int, int]:
    result = shift = 0
    while True:
        if at >= len(data) or shift > 63:
            raise ValueError(f"unterminated varint at byte {at}")
        b = data[at]
        at += 1
        result |= (b & 0x7F) << shift
        if b < 0x80:
            return result, at
        shift += 7


def fields(message: bytes | memoryview) -> Iterator[tuple[int, Any]]:
    """Yield (number, value) for each field; numbers come as int, bytes and texts as views."""
    data, at = memoryview(message), 0
    while at < len(data):
        tag, at = read_varint(data, at)
        number, kind = tag >> 3, tag & 7
        if kind == 0:
            value, at = read_varint(data, at)
            yield number, value
            continue
        if kind == 2:
            size, at = read_varint(data, at)
        elif kind in (1, 5):
            size = 8 if kind == 1 else 4
        else:
            raise ValueError(f"field {number} has unknown wire type {kind}")
        if at + size > len(data):
            raise ValueError(f"field {number} is truncated: expected {size} bytes, got {len(data) - at}")
        yield number, data[at : at + size]
        at += size


class Message:
    """A message being written."""

    def __init__(self) -> None:
        self.parts: list[bytes] = []

    def bytes(self, number: int, value) -> Message:
        """Write a bytes or message field, also when it is empty."""
        self.parts += (varint(number << 3 | 2), varint(len(value)), value)
        return self

    def all_bytes(self, number: int, values: Iterable) -> Message:
        for v in values:
            self.bytes(number, v)
        return self

    def text(self, number: int, value: str) -> Message:
        return self.bytes(number, value.encode("utf-8", "surrogateescape")) if value else self

    def integer(self, number: int, value: int) -> Message:
        if value:
            self.parts += (varint(number << 3), varint(value))
        return self

    def double(self, number: int, value: float) -> Message:
        if value:
            self.parts += (varint(number << 3 | 1), struct.pack("<d", value))
        return self

    def encode(self) -> bytes:
        return b"".join(self.parts)
