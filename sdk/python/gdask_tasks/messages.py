"""Messages between this process and its worker, and the values they carry.

The message format is the same as in gdask_program. Values use Dask's serialization, so any Dask
client or worker can read them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import msgpack
from distributed.protocol.compression import decompress
from distributed.protocol.serialize import merge_and_deserialize, msgpack_decode_default, msgpack_encode_default

from gdask_program import frames
from gdask_program.values import Framed

from . import constants
from .mainthread import decode
from .serializing import as_bytes, frames_of, move

if TYPE_CHECKING:
    from gdask_program.values import MessageEncoder

    from .contract import ToHost

SERIALIZED = "__Serialized__"
PICKLED = "__Pickled__"

PLAIN = frozenset((type(None), bool, int, float, str, bytes))  # types that msgpack represents exactly
MAX_PLAIN_LENGTH = 1000  # characters or bytes; longer values are not inlined in messages


class Message:
    """A message to the worker: the encoded frame 0, followed by payload frames."""

    def __init__(self, serializers: tuple[str, ...] | None = None, context: dict[str, Any] | None = None) -> None:
        self.serializers = serializers
        self.context = context  # passed to Dask's serialize, with the serializers
        self.out = b""
        self.frames: list[Any] = []

    def pack(self, fields: dict[str, Any]) -> Message:
        self.out = msgpack.packb(fields, use_bin_type=True, unicode_errors="surrogatepass")
        return self

    def value(self, value: Any, exact: bool = True, replace: Callable[[Any], None] | None = None) -> Any:
        """Add a value's frames to the message, and return its representation in frame 0.

        If `exact` is false, a value that cannot be serialized is replaced by one that raises an
        error when it is deserialized, as in Dask. If `replace` is given, the value may be moved to
        shared memory, and `replace` is called with the moved value.
        """
        if is_plain(value):
            return value
        header, parts = frames_of(value, exact, self.serializers, self.context)
        if replace is not None and not self.serializers:
            value, parts = move(value, header, parts)
            replace(value)
        return self.framed(header, parts)

    def encoded(self, parts: list[Any]) -> dict[str, int]:
        """Add the header and frames of a value that is already encoded."""
        place = 1 + len(self.frames)
        self.frames += map(as_bytes, parts)
        return {SERIALIZED: place}

    def framed(self, header: dict[str, Any], parts: list[Any]) -> dict[str, int]:
        header["num-sub-frames"] = len(parts)
        header.setdefault("compression", [None] * len(parts))
        place = 1 + len(self.frames)
        self.frames.append(msgpack.packb(header, default=msgpack_encode_default, use_bin_type=True))
        self.frames += map(as_bytes, parts)
        return {SERIALIZED: place}


def is_plain(value: Any) -> bool:
    """Return whether a value is sent as plain msgpack, which programs in any language can read."""
    kind = type(value)
    if kind is int:
        return -1 << 63 <= value < 1 << 63  # type: ignore[no-any-return]  # mypy does not narrow value through kind
    if kind is str:
        return len(value) <= MAX_PLAIN_LENGTH and value.isascii()
    return kind in PLAIN and (kind is not bytes or len(value) <= MAX_PLAIN_LENGTH)


def unpack(data: bytes) -> Any:
    """Decode msgpack data. Arrays become tuples, because task keys are tuples."""
    return msgpack.unpackb(data, use_list=False, strict_map_key=False, unicode_errors="surrogateescape", timestamp=3)


class Connection(frames.Connection):
    """A gdask_program connection that decodes messages with msgpack and Dask."""

    maps_privately = True  # Dask tasks may modify their inputs

    if TYPE_CHECKING:  # the base class uses only `out` and `frames`, which a Message also has

        def send_encoded(self, e: MessageEncoder | Message) -> None: ...

    def receive(self) -> ToHost | None:  # type: ignore[override]  # a TypedDict is not a subtype of dict
        """Return the next message, or None at EOF. Its placeholders refer to the frames in its "frames" field."""
        parts = self.receive_frames()
        if parts is None:
            return None
        message: ToHost = unpack(parts[0])
        message["frames"] = parts
        if len(parts) > 1 and any(part is None for part in parts):
            message["files_lost"] = True
        return message


def load_value(value: Any, parts: list[Any]) -> Any:
    """Return a value from a message, with its placeholders replaced by the decoded frames."""
    kind = type(value)
    if kind is tuple:  # a list; real tuples are sent in frames
        return [load_value(item, parts) for item in value]
    if kind is not dict:
        return value

    if len(value) == 1:
        [(mark, place)] = value.items()
        if mark == SERIALIZED:
            return load_serialized(parts, place)
        if mark == PICKLED:
            return load_pickled(parts, place)
    return {key: load_value(item, parts) for key, item in value.items()}


def load_body(body: Any, parts: list[Any]) -> Any:
    """Return the plain body of a request or reply, which the worker puts in a frame if it is large."""
    if type(body) is not dict or body.keys() != {SERIALIZED}:
        return body
    return unpack(parts[body[SERIALIZED] + 1])


def load_annotations(value: Any, parts: list[Any]) -> dict[str, Any]:
    """Return a task's annotations from a message."""
    annotations: dict[str, Any] = load_value(value, parts) or {}
    if type(span := annotations.get("span")) is dict:  # `distributed.span` appends tuples to its name and IDs
        annotations["span"] = {field: tuple(item) if type(item) is list else item for field, item in span.items()}
    return annotations


def load_serialized(parts: list[Any], place: int) -> Any:
    header = msgpack.unpackb(parts[place], object_hook=msgpack_decode_default, use_list=False, strict_map_key=False)
    own = parts[place + 1 : place + 1 + header["num-sub-frames"]]
    if header.get("serializer") == "gdask":  # produced by a program's function
        if header["type"] == "msgpack":
            return load_value(unpack(own[0]), own[1:])
        value = decode(Framed(parts, place).load)
        return value.copy() if "shape" in header and not value.flags.writeable else value

    if "compression" in header:
        own = decompress(header, own)
    return decode(deserialize, header, own)


def deserialize(header: dict[str, Any], parts: list[Any]) -> Any:
    if "is-collection" in header:  # Dask removes the keys of a dict from its header, and a load may be repeated
        header = copy_collection_header(header)
    return merge_and_deserialize(header, parts)


def copy_collection_header(header: dict[str, Any]) -> dict[str, Any]:
    elements = [copy_collection_header(element) if "is-collection" in element else dict(element) for element in header["sub-headers"]]
    return {**header, "sub-headers": elements}


def parts_of(value: dict[str, int], parts: list[Any]) -> list[Any]:
    """Return the header and the frames to which a placeholder refers."""
    place = value[SERIALIZED]
    count = msgpack.unpackb(parts[place], strict_map_key=False, use_list=False)["num-sub-frames"]
    return parts[place : place + 1 + count]


def load_pickled(parts: list[Any], place: int) -> Any:
    """Unpickle an object, such as a task, that a Dask scheduler or client pickled."""
    header = msgpack.unpackb(parts[place])
    count = header["num-sub-frames"]
    if not count:
        return decode(constants.loads, header["pickled-obj"])

    own = parts[place + 1 : place + 1 + count]
    if any(header.get("compression") or ()):
        own = decompress(header, own)
    buffers = [bytearray(part) for part in own]  # functions may modify their arguments
    return decode(constants.loads, header["pickled-obj"], buffers)
