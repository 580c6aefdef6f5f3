"""msgpack, as far as workers and program hosts use it.

It is written by hand, so that a program needs nothing but a Python interpreter.
"""

from __future__ import annotations

import datetime
import io
import struct
from typing import Any, Callable, Optional

PLACEHOLDER = "__Serialized__"  # the only key of a map that stands for a value in frames

NOTE = "__Go__"  # begins the only key of a map that says of its value what msgpack does not say

UTC = datetime.timezone.utc
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=UTC)


def describe_zone(v: datetime.datetime) -> Optional[str]:
    """Return the time zone of an aware datetime as notes have it, or None if other programs would not know it."""
    if v.tzinfo is UTC:
        return "UTC"
    if type(v.tzinfo) is datetime.timezone:
        offset = v.utcoffset()
        return f"{offset.days * 86400 + offset.seconds} {v.tzname()}" if not offset.microseconds else None
    return getattr(v.tzinfo, "key", None)  # of zoneinfo


def zone_of(text: str) -> datetime.tzinfo:
    """Return the time zone of a note. If this machine does not know it, it is UTC."""
    first, _, rest = (text[6:] if text.startswith("local ") else text).partition(" ")
    if first == "UTC":
        return UTC
    try:
        if first.lstrip("+-").isdigit():
            return datetime.timezone(datetime.timedelta(seconds=int(first)), rest)
        import zoneinfo  # from Python 3.9 on

        if first.startswith("="):  # rules that have no name elsewhere
            data = rest.partition(" ")[2].encode("utf-8", "surrogateescape")
            return zoneinfo.ZoneInfo.from_file(io.BytesIO(data), first[1:])
        return zoneinfo.ZoneInfo(first)
    except (ImportError, ValueError, LookupError, OSError):
        return UTC


def noted(note: str, value: Any) -> Any:
    """Return a value that has a note. Only those of times mean something to Python."""
    if note.startswith("time:") and type(value) is datetime.datetime:
        return value.astimezone(zone_of(note[5:]))
    return value


class Unencodable(Exception):
    """A value has no form in msgpack that gives back an equal value."""


class Encoder:
    """Writes msgpack to the bytearray out."""

    def __init__(self) -> None:
        self.out = bytearray()

    def value(self, v: Any) -> None:
        t = type(v)
        if t is str:
            self.text(v)
        elif t is int:
            self.integer(v)
        elif t is float:
            self.out += _FLOAT64.pack(0xCB, v)
        elif v is None:
            self.out.append(0xC0)
        elif t is bool:
            self.out.append(0xC3 if v else 0xC2)
        elif t is bytes:
            self.binary(v)
        elif t is list:
            self.array(len(v))
            for x in v:
                self.value(x)
        elif t is dict:
            if len(v) == 1 and any(k == PLACEHOLDER or type(k) is str and k.startswith(NOTE) for k in v):
                raise Unencodable("a map whose only key is " + next(iter(v)))
            self.map(len(v))
            for k, x in v.items():
                self.value(k)
                self.value(x)
        elif t is datetime.datetime and v.tzinfo is not None:
            self.time(v)
        else:
            self.special(v)

    def special(self, v: Any) -> None:
        """Write a value of a type that msgpack does not know."""
        raise Unencodable(f"a {type(v).__name__}")

    def text(self, v: str) -> None:
        try:
            data = v.encode("utf-8", "surrogateescape")  # as decoding does, since Go's texts may hold any bytes
        except UnicodeEncodeError as e:
            raise Unencodable(str(e)) from None
        self.length(len(data), 0xA0, 32, (0xD9, 0xDA, 0xDB))
        self.out += data

    def binary(self, v: bytes) -> None:
        self.length(len(v), 0, 0, (0xC4, 0xC5, 0xC6))
        self.out += v

    def integer(self, v: int) -> None:
        if -32 <= v < 128:
            self.out.append(v & 0xFF)
            return
        for code, bits, form in _UNSIGNED if v >= 0 else _SIGNED:
            if v >> bits == (0 if v >= 0 else -1):
                self.out += form.pack(code, v)
                return
        raise Unencodable("an int larger than 64 bits")

    def array(self, n: int) -> None:
        self.length(n, 0x90, 16, (None, 0xDC, 0xDD))

    def map(self, n: int) -> None:
        self.length(n, 0x80, 16, (None, 0xDE, 0xDF))

    def length(self, n: int, first: int, below: int, codes: tuple) -> None:
        """Write a length: in the first byte if it is below a limit, else behind a code.

        The codes are those of lengths with one, two and four bytes; None means that there is none.
        """
        if n < below:
            self.out.append(first | n)
        elif n < 1 << 8 and codes[0] is not None:
            self.out += bytes((codes[0], n))
        elif n < 1 << 16:
            self.out += _UINT16.pack(codes[1], n)
        elif n < 1 << 32:
            self.out += _UINT32.pack(codes[2], n)
        else:
            raise Unencodable(f"a value of {n} bytes or items")

    def time(self, v: datetime.datetime) -> None:
        zone = describe_zone(v)
        if zone is None:
            raise Unencodable("a datetime whose time zone has no name")
        self.map(1)
        self.text(NOTE + "time:" + zone)
        d = v.astimezone(UTC) - EPOCH
        self.out += b"\xc7\x0c\xff" + struct.pack(">Iq", d.microseconds * 1000, d.days * 86400 + d.seconds)


_UINT16 = struct.Struct(">BH")
_UINT32 = struct.Struct(">BI")
_FLOAT64 = struct.Struct(">Bd")
_UNSIGNED = [(0xCC, 8, struct.Struct(">BB")), (0xCD, 16, _UINT16), (0xCE, 32, _UINT32), (0xCF, 64, struct.Struct(">BQ"))]
_SIGNED = [(0xD0, 7, struct.Struct(">Bb")), (0xD1, 15, struct.Struct(">Bh")), (0xD2, 31, struct.Struct(">Bi")),
           (0xD3, 63, struct.Struct(">Bq"))]


def decode(data: bytes, placeholder: Callable[[int], Any]) -> Any:
    """Return the value of data, with placeholder(i) for each value that is in frame i."""
    try:
        value, end = _read(data, 0, placeholder)
    except (IndexError, struct.error):
        raise ValueError(f"msgpack data is truncated after {len(data)} bytes") from None
    except RecursionError:
        raise ValueError("msgpack value is nested too deeply") from None
    if end != len(data):
        raise ValueError(f"{len(data) - end} trailing bytes after a msgpack value of {end} bytes")
    return value


def _read(data: bytes, at: int, placeholder: Callable[[int], Any]) -> tuple:
    """Return the value at a position, and the position behind it."""
    code = data[at]
    at += 1
    if code < 0x80:
        return code, at
    if code >= 0xE0:
        return code - 256, at
    if code < 0x90:
        return _read_map(data, at, code & 15, placeholder)
    if code < 0xA0:
        return _read_array(data, at, code & 15, placeholder)
    if code < 0xC0:
        end = at + (code & 31)
        return _cut(data, at, end).decode("utf-8", "surrogateescape"), end
    if code in _CONSTANTS:
        return _CONSTANTS[code], at
    if code in _NUMBERS:
        form = _NUMBERS[code]
        return form.unpack_from(data, at)[0], at + form.size
    if code in _LENGTHS:
        form, kind = _LENGTHS[code]
        n = form.unpack_from(data, at)[0]
        at += form.size
        if kind == "array":
            return _read_array(data, at, n, placeholder)
        if kind == "map":
            return _read_map(data, at, n, placeholder)
        if kind == "extension":
            return _extension(data[at], _cut(data, at + 1, at + 1 + n)), at + 1 + n
        part = _cut(data, at, at + n)
        return part.decode("utf-8", "surrogateescape") if kind == "text" else part, at + n
    if 0xD4 <= code <= 0xD8:
        n = 1 << (code - 0xD4)
        return _extension(data[at], _cut(data, at + 1, at + 1 + n)), at + 1 + n
    raise ValueError(f"invalid msgpack type byte 0x{code:02x}")


def _cut(data: bytes, start: int, end: int) -> bytes:
    if end > len(data):
        raise IndexError
    return data[start:end]


def _read_array(data: bytes, at: int, n: int, placeholder: Callable[[int], Any]) -> tuple:
    items = []
    for _ in range(n):
        v, at = _read(data, at, placeholder)
        items.append(v)
    return items, at


def _read_map(data: bytes, at: int, n: int, placeholder: Callable[[int], Any]) -> tuple:
    items = {}
    for _ in range(n):
        k, at = _read(data, at, placeholder)
        v, at = _read(data, at, placeholder)
        items[hashable(k) if type(k) is list else k] = v
    if n == 1:
        [(k, v)] = items.items()
        if k == PLACEHOLDER and type(v) is int:
            return placeholder(v), at
        if type(k) is str and k.startswith(NOTE):
            return noted(k[len(NOTE) :], v), at
    return items, at


def hashable(v: Any) -> Any:
    """Return a key with tuples in place of lists, as Python's keys are."""
    return tuple(hashable(x) for x in v) if type(v) is list else v


def _extension(kind: int, data: bytes) -> Any:
    if kind != 0xFF:
        raise ValueError(f"unknown msgpack extension type {kind}")
    if len(data) == 4:
        nanoseconds, seconds = 0, int.from_bytes(data, "big")
    elif len(data) == 8:
        both = int.from_bytes(data, "big")
        nanoseconds, seconds = both >> 34, both & (1 << 34) - 1
    else:
        nanoseconds, seconds = struct.unpack(">Iq", data)
    return EPOCH + datetime.timedelta(seconds=seconds, microseconds=nanoseconds // 1000)


_CONSTANTS = {0xC0: None, 0xC2: False, 0xC3: True}
_NUMBERS = {code: struct.Struct(">" + form) for code, form in
            {0xCA: "f", 0xCB: "d", 0xCC: "B", 0xCD: "H", 0xCE: "I", 0xCF: "Q", 0xD0: "b", 0xD1: "h", 0xD2: "i", 0xD3: "q"}.items()}
_LENGTHS = {code: (struct.Struct(">" + form), kind) for code, form, kind in (
    (0xC4, "B", "bytes"), (0xC5, "H", "bytes"), (0xC6, "I", "bytes"),
    (0xC7, "B", "extension"), (0xC8, "H", "extension"), (0xC9, "I", "extension"),
    (0xD9, "B", "text"), (0xDA, "H", "text"), (0xDB, "I", "text"),
    (0xDC, "H", "array"), (0xDD, "I", "array"), (0xDE, "H", "map"), (0xDF, "I", "map"))}
