"""How values travel between processes.

Numbers, texts, bytes, aware datetimes, lists and dicts of them are msgpack. Arrays are frames of
their own, which are not copied. These are what other languages can read. Everything else is
pickled, for Python alone, except that Go finds Arrow data in pickles.
"""

from __future__ import annotations

import datetime
import pickle
import sys
from typing import Any, Optional

from .codec import PLACEHOLDER, UTC, Encoder, Unencodable, decode, describe_zone
from .tables import has_arrow, pickle_for_go

SCALARS = frozenset((type(None), bool, int, float, str, bytes))

FRAME_SIZE = 64 << 10  # bytes from which on a value is a frame of its own, without being copied

# Numbers of arrays that Go has, with their codes in memoryview.cast. The name of an array's type
# in a frame is that of Go's slice, such as []float64.
NUMBERS = {"int8": "b", "int16": "h", "int32": "i", "int64": "q", "uint8": "B", "uint16": "H", "uint32": "I", "uint64": "Q",
           "float32": "f", "float64": "d", "bool": "?"}
GO_ONLY = {"int": "int64", "uint": "uint64"}  # and what they are in Python


def numpy_if_loaded() -> Any:
    """Return NumPy if the program uses it: no value can be an array otherwise."""
    return sys.modules.get("numpy")


def settle(v: Any) -> Any:
    """Return a result in the form in which it also arrives in another process.

    Nobody knows beforehand which process needs it. So a tuple becomes a list, NumPy's numbers
    become Python's, and arrays cannot be written to. Objects that are pickled stay as they are.
    """
    try:
        return _settle(v)
    except (Unencodable, RecursionError):
        return v


def _settle(v: Any) -> Any:
    t = type(v)
    if t in SCALARS:
        return v
    if t is list or t is tuple:
        if t is list and SCALARS.issuperset(map(type, v)):
            return v
        return [_settle(x) for x in v]
    if t is dict:
        if not SCALARS.issuperset(map(type, v)):
            raise Unencodable("a dict whose keys are neither numbers nor strings")
        if SCALARS.issuperset(map(type, v.values())):
            return v
        return {k: _settle(x) for k, x in v.items()}
    if t is datetime.datetime and v.tzinfo is not None:
        return v if describe_zone(v) else v.astimezone(UTC)
    np = numpy_if_loaded()
    if np is not None and isinstance(v, (np.ndarray, np.generic)) and v.dtype.name in NUMBERS:
        if v.ndim == 0:
            return v.item()
        if t is np.ndarray:
            view = v.view()
            view.flags.writeable = False
            return view
    raise Unencodable(f"a {t.__name__}")


class MessageEncoder(Encoder):
    """Writes a message, and collects the frames behind it."""

    def __init__(self) -> None:
        super().__init__()
        self.frames: list = []  # without frame 0, which is out

    def binary(self, v: bytes) -> None:
        if len(v) < FRAME_SIZE:
            super().binary(v)
        else:
            self.framed({"serializer": "gdask", "type": "bytes"}, [v])

    def special(self, v: Any) -> None:
        np = numpy_if_loaded()
        if np is None or type(v) is not np.ndarray or v.ndim == 0 or v.dtype.name not in NUMBERS:
            raise Unencodable(f"a {type(v).__name__}")
        a = np.ascontiguousarray(v, v.dtype.newbyteorder("="))
        data = memoryview(a.reshape(-1).view(np.uint8)) if a.size else b""
        self.framed({"serializer": "gdask", "type": "[]" + v.dtype.name, "shape": list(v.shape)}, [data])

    def user_value(self, v: Any) -> None:
        """Write any value. If that is impossible, raise an error and write nothing."""
        start = len(self.out), len(self.frames)
        try:
            try:
                self.value(v)
            except (Unencodable, RecursionError):
                self.back_to(start)
                self.pickled(v)
        except BaseException:
            self.back_to(start)
            raise

    def back_to(self, start: tuple) -> None:
        del self.out[start[0]:], self.frames[start[1]:]

    def pickled(self, v: Any) -> None:
        buffers: list = []
        data = pickle.dumps(v, 5, buffer_callback=buffers.append)
        for_go = pickle_for_go(v) if has_arrow(data) else None
        self.framed({"serializer": "pickle"}, for_go or [data, *(b.raw() for b in buffers)])

    def framed(self, header: dict, frames: list) -> None:
        """Point to frames that follow a header, whose other fields are those of Dask."""
        header.update({"num-sub-frames": len(frames), "writeable": [False] * (len(frames) - 1),
                       "split-num-sub-frames": [1] * len(frames), "split-offsets": [0] * len(frames),
                       "compression": [None] * len(frames)})
        self.add_frames(header, frames)

    def add_frames(self, header: dict, frames: list) -> None:
        self.map(1)
        self.text(PLACEHOLDER)
        self.integer(1 + len(self.frames))
        e = Encoder()
        e.value(header)
        self.frames += [e.out, *frames]


class Framed:
    """A value that arrived in frames. It is decoded when a function needs it."""

    def __init__(self, frames: list, i: int) -> None:
        if not 0 < i < len(frames):
            raise ValueError(f"value refers to frame {i}, but the message has only {len(frames)} frames")
        self.header = decode(frames[i], lambda i: None)
        self.frames = frames[i + 1 : i + 1 + self.header["num-sub-frames"]]
        self.loaded: Optional[list] = None  # of the value

    def is_list(self) -> bool:
        """Report whether this is a slice of Go's numbers, which is a list unless an array is asked for."""
        return "shape" not in self.header and self.header.get("type", "").startswith("[]")

    def load(self, as_array: bool = False) -> Any:
        """Return the value. Slices of Go's numbers are lists, or arrays if asked for."""
        number = self.header.get("type")
        if self.header.get("serializer") == "gdask" and number not in ("bytes", "binary", "string"):
            number = GO_ONLY.get(number[2:], number[2:])
            if number not in NUMBERS:
                raise ValueError(f"unknown frame type {self.header['type']}; the sender is newer than this program")
            if as_array or "shape" in self.header:
                import numpy as np

                return np.frombuffer(self.frames[0], number).reshape(self.header.get("shape", -1))
        if self.loaded is None:
            self.loaded = [self.decode(number)]
        return self.loaded[0]

    def decode(self, number: Optional[str]) -> Any:
        serializer = self.header.get("serializer")
        if any(self.header.get("compression") or ()):
            raise ValueError("this program cannot read compressed values; set distributed.comm.compression to None")
        if serializer == "pickle":
            return pickle.loads(self.frames[0], buffers=self.frames[1:])
        if serializer == "dask" and (self.header["type"] == "pyarrow.lib.Table" or self.is_array_of_dask()):
            return self.decode_as_dask()
        if serializer != "gdask":
            raise ValueError(f"this program cannot read values written by serializer {serializer!r}; "
                             "return plain numbers, strings, lists or dicts from that task")
        if number in NUMBERS:
            return memoryview(self.frames[0]).cast(NUMBERS[number]).tolist()  # type: ignore[call-overload]
        if number == "string":
            return str(self.frames[0], "utf-8", "surrogateescape")
        return bytes(self.frames[0])  # which copies only what is in shared memory

    def is_array_of_dask(self) -> bool:
        """Report whether this is an array whose type a text says, such as <f8."""
        return self.header["type"] == "numpy.ndarray" and type(self.header["sub-header"].get("dtype", [None])[-1]) is str

    def decode_as_dask(self) -> Any:
        """Return a Table or an Array of Go, which are written as Dask writes tables and arrays."""
        data = self.frames[0] if len(self.frames) == 1 else b"".join(self.frames)
        if self.header["type"] == "pyarrow.lib.Table":
            import pyarrow

            return pyarrow.ipc.open_stream(data).read_all()
        import numpy as np

        array = self.header["sub-header"]
        return np.ndarray(array.get("broadcast_to") or array["shape"], array["dtype"][1], data, strides=array["strides"])


def in_frames(frames: list, i: int) -> Any:
    """Return the value whose header is frame i."""
    v = Framed(frames, i)
    if v.header.get("serializer") != "gdask" or v.header.get("type") != "msgpack":
        return v
    return decode(bytes(v.frames[0]), lambda i: Framed([None, *v.frames[1:]], i + 1))


def load(v: Any) -> Any:
    """Return a value with all that is in frames, at any depth, decoded."""
    t = type(v)
    if t is Framed:
        return v.load()
    if t is list and not SCALARS.issuperset(map(type, v)):
        return [load(x) for x in v]
    if t is dict and not SCALARS.issuperset(map(type, v.values())):
        return {k: load(x) for k, x in v.items()}
    return v


def type_name(v: Any) -> str:
    """Return the name of a value's type for people, such as pandas.DataFrame."""
    t = type(v)
    package = t.__module__.partition(".")[0]
    return t.__qualname__ if package == "builtins" else f"{package}.{t.__qualname__}"


def size_of(v: Any, depth: int = 8) -> int:
    """Return about how many bytes a value takes. Of large lists only some elements are measured."""
    try:
        return _size_of(v, depth)
    except Exception:  # of an object's own attributes
        return 100


def _size_of(v: Any, depth: int) -> int:
    nbytes = getattr(v, "nbytes", None)
    if type(nbytes) is int:
        return nbytes + 100
    usage = getattr(v, "memory_usage", None)
    if usage is not None and type_name(v).startswith("pandas."):
        usage = usage(deep=False)
        return int(getattr(usage, "sum", lambda: usage)()) + 100
    size = sys.getsizeof(v, 100)
    if type(v) is dict:
        v = [x for item in v.items() for x in item]
    if type(v) in (list, tuple, set, frozenset) and v and depth:
        some = list(v) if len(v) <= 100 else list(v)[:: len(v) // 50]
        size += sum(size_of(x, depth - 1) for x in some) * len(v) // len(some)
    return size
