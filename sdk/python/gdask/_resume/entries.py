"""The format of log lines and stored values. This module also runs on workers; see shipping.py."""

from __future__ import annotations

import base64
import functools
import io
import json
import os
import pickle
import shutil
import stat
import sys
import tempfile
import zlib
from collections.abc import Container
from contextlib import suppress
from typing import Any, BinaryIO

import cloudpickle  # type: ignore[import-untyped]
from distributed import Future

MAX_INLINE = 512  # bytes; a smaller value is part of its log line, which costs less than a file
MAX_RESERVE = 1 << 30  # bytes that values leave free for the job's own output, or a tenth of a smaller disk
MODULE_PREFIX = "gdask-resume-"  # of this code's module name on workers
WORKER_LOG = f"{os.urandom(8).hex()}.log"  # appends from several hosts to one file would overwrite each other on NFS

_APPEND = os.O_WRONLY | os.O_CREAT | os.O_APPEND | getattr(os, "O_BINARY", 0)
_to_json = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode


def encode_line(*fields: Any) -> bytes:
    """Return a log line. It starts with the newline, so that an incomplete line cannot damage the next one."""
    text = _to_json(fields).encode()
    return b"\n%08x %s" % (zlib.crc32(text), text)


def decode_line(line: bytes) -> list[Any] | None:
    """Return the fields of a line without its newline, or None if it is damaged or incomplete."""
    checksum, _, text = line.partition(b" ")
    return json.loads(text) if text and checksum == b"%08x" % zlib.crc32(text) else None


def open_private(path: str, flags: int) -> int:
    """Open a file such that only this user can use it if it is created."""
    return os.open(path, flags, 0o600)


def append_lines(path: str, lines: bytes) -> None:
    """Append to a log. Closing it every time makes the lines visible to other NFS clients."""
    log = open_private(path, _APPEND)  # a file object would cost as much as the write
    try:
        while lines:
            lines = lines[os.write(log, lines) :]
    finally:
        os.close(log)


def check_private(path: str, status: os.stat_result) -> None:
    """Raise PermissionError if another user can write to a path, since loading a pickle runs code."""
    if sys.platform == "win32":
        return

    # In a shared directory such as /tmp, another user could mount their own volume at the path.
    parent = os.path.dirname(os.path.abspath(path))
    if status.st_uid != os.geteuid():
        is_volume = stat.S_ISDIR(status.st_mode) and not os.stat(parent).st_mode & stat.S_ISVTX
        if status.st_uid != _owner_of_new_files(path if is_volume else parent):
            raise PermissionError(f"{path} belongs to another user (ID {status.st_uid}); use a directory that you own")
    if status.st_mode & 0o022:
        raise PermissionError(f"other users can write to {path} (mode {status.st_mode & 0o777:o}); use a new directory, or run chmod go-w")


@functools.lru_cache(64)
def _owner_of_new_files(directory: str) -> int | None:
    """Return who owns this user's new files. Some volumes, such as EFS access points, force one owner on all."""
    with suppress(OSError), tempfile.NamedTemporaryFile(prefix=".owner-", dir=directory) as probe:
        return os.fstat(probe.fileno()).st_uid
    return None


def write_value(value: Any, prefix: str, classes: Container[str]) -> dict[str, Any]:
    """Store a value, in a new file if it is large, and return its description. It refers to the program's `classes` by name."""
    output = _Output(prefix)
    try:
        pickler = _Pickler(output, classes)
        pickler.dump(value)
        output.close()
    except BaseException:
        output.discard()
        raise

    if output.file is None:
        return {"inline": base64.b64encode(output.start).decode(), "classes": pickler.classes}
    return {"file": os.path.basename(output.file.name), "size": output.size, "crc32": output.checksum, "classes": pickler.classes}


def read_value(stored: dict[str, Any], directory: str, classes: dict[str, type]) -> Any:
    """Load a value from the directory of the run that stored it. `classes` has the program's current classes, by name."""
    if "inline" in stored:
        return _Unpickler(io.BytesIO(base64.b64decode(stored["inline"])), classes).load()

    # The client has checked the file too, but hours may have passed, and another host has another view of it.
    with open(os.path.join(directory, stored["file"]), "rb") as file:
        check_value_file(file, stored)
        file.seek(0)
        return _Unpickler(file, classes).load()


def check_value_file(file: BinaryIO, stored: dict[str, Any]) -> None:
    """Read a value's file to its end, and raise OSError if it is damaged or unsafe to load."""
    check_private(file.name, os.fstat(file.fileno()))

    checksum = 0
    while block := file.read(1 << 20):
        checksum = zlib.crc32(block, checksum)
    if (file.tell(), checksum) != (stored["size"], stored["crc32"]):
        raise OSError("it has the wrong checksum")


def drop_value(directory: str, value: dict[str, Any] | None) -> None:
    """Delete a value's file, if it has one. Its entry stays, for checking the results that were computed from it."""
    if value and "file" in value:
        with suppress(OSError):
            os.unlink(os.path.join(directory, value["file"]))


def fingerprint_of(stored: dict[str, Any] | None) -> Any:
    """Return a value that is equal for two stored values only if they are."""
    return stored and (stored.get("inline") or [stored["size"], stored["crc32"]])


def name_of_class(cls: type) -> str:
    """Return the name under which a stored value refers to a class that workers cannot import."""
    return f"{cls.__module__}:{cls.__qualname__}"


def stored_class(name: str) -> Any:
    """Marks the place of such a class in a pickle. _Unpickler substitutes its own function."""
    raise NotImplementedError


class _Output:
    """A file that is created only once it has outgrown MAX_INLINE."""

    def __init__(self, prefix: str) -> None:
        self.prefix = prefix  # of its path
        self.file: BinaryIO | None = None
        self.start = b""  # the content, until the file exists
        self.size = 0
        self.checksum = 0

    def write(self, data: Any) -> None:
        view = data.raw() if type(data) is pickle.PickleBuffer else memoryview(data)
        self.size += view.nbytes
        self.checksum = zlib.crc32(view, self.checksum)
        if self.size <= MAX_INLINE:
            self.start += view
            return

        disk = shutil.disk_usage(os.path.dirname(self.prefix))
        if disk.total and disk.free - view.nbytes < min(disk.total // 10, MAX_RESERVE):
            raise OSError(f"the disk is almost full, with {disk.free / 1e6:,.1f} MB free")
        if self.file is None:
            self.file = open(f"{self.prefix}-{os.urandom(4).hex()}.value", "xb", opener=open_private)
            self.file.write(self.start)
        self.file.write(view)

    def close(self) -> None:
        if self.file:
            self.file.close()

    def discard(self) -> None:
        with suppress(OSError):
            self.close()
        if self.file:
            with suppress(OSError):
                os.unlink(self.file.name)


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    def __init__(self, output: _Output, known: Container[str]) -> None:
        super().__init__(output, 5)
        self.known = known
        self.classes: list[str] = []  # the known ones that the value has

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, Future):
            raise pickle.PicklingError("it contains a future, which is valid only on this cluster")

        reduced = super().reducer_override(value)
        if isinstance(value, type) and reduced is not NotImplemented and name_of_class(value) in self.known:
            # In a later run, a copy of the class would fail isinstance and make dataclasses unequal.
            self.classes.append(name_of_class(value))
            return stored_class, (name_of_class(value),)
        return reduced


class _Unpickler(pickle.Unpickler):
    def __init__(self, file: BinaryIO, classes: dict[str, type]) -> None:
        super().__init__(file)
        self.classes = classes

    def find_class(self, module: str, name: str) -> Any:
        if name == stored_class.__name__ and module.startswith((MODULE_PREFIX, __name__)):
            return self.classes.__getitem__
        return super().find_class(module, name)
