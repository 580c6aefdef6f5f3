"""Convert and check the specs of runtimes that worker classes define. See sdk/proto/CONTRACT.md."""

from __future__ import annotations

import dataclasses
import datetime
import difflib
import enum
import os
import sys
from collections.abc import Collection, Mapping
from typing import Any

import distributed
import msgpack

FUTURE = "__Future__"  # the only key of a map that stands for the result of another task
RESERVED = frozenset([FUTURE, "__Serialized__", "__Pickled__", "__Set__", "__Enum__"])
MAX_DEPTH = 100
MAX_EXACT_FLOAT = 1 << 53  # a larger float may be a rounded integer

# What each type of a schema accepts, and each format of the type "string".
TYPES = {
    "null": "null", "boolean": "a boolean", "integer": "an integer", "number": "a number", "string": "a string",
    "array": "a list", "object": "a mapping",
}
FORMATS = {
    "binary": "bytes", "date-time": "a time", "gdask-duration": 'a duration such as "1m30s"', "gdask-bytes": 'a size such as "64MiB"',
}
KINDS: dict[type, str] = {
    type(None): "null", bool: "a boolean", int: "an integer", float: "a number", str: "a string", bytes: "bytes",
    msgpack.Timestamp: "a time", list: "a list", dict: "a mapping",
}


class Spec:
    """A spec that consists of plain values, and the futures that it depends on."""

    def __init__(self, runtime: str, value: Any) -> None:
        self.runtime = runtime
        self.dependencies: dict[Any, Any] = {}  # futures by key
        self.value = self._plain(value, "", 0)

    def _subject(self, path: str) -> str:
        return f"runtime {self.runtime}: spec" + (f' field "{path.removeprefix(".")}"' if path else "")

    def _plain(self, value: Any, path: str, depth: int) -> Any:
        if depth > MAX_DEPTH:
            raise ValueError(f"{self._subject('')} is cyclic or nested more than {MAX_DEPTH} levels deep")
        if isinstance(value, distributed.Future):
            self.dependencies[value.key] = value
            return {FUTURE: value.key}

        value = _unwrapped(value)
        if isinstance(value, (list, tuple, range)):
            return [self._plain(item, f"{path}[{i}]", depth + 1) for i, item in enumerate(value)]
        if isinstance(value, Mapping):
            plain = {self._key(key, path): self._plain(item, f"{path}.{key}", depth + 1) for key, item in value.items()}
            if len(plain) < len(value):
                raise ValueError(f"{self._subject(path)} has keys that are equal once they are converted to strings or integers")
            return dict(sorted(plain.items(), key=lambda entry: repr(entry[0])))  # equal specs must have equal encodings
        return self._scalar(value, path)

    def _key(self, key: Any, path: str) -> Any:
        key = _unwrapped(key)
        if isinstance(key, bool) or not isinstance(key, (str, int)):
            raise TypeError(f"{self._subject(path)} has a key of type {type(key).__name__}, expected a string or an integer")
        if isinstance(key, str) and (key in RESERVED or key.startswith("__Go__")):
            raise ValueError(f'{self._subject(path)} has the key "{key}", which is reserved by the message format')
        return self._scalar(key, path)

    def _scalar(self, value: Any, path: str) -> Any:
        if value is None or isinstance(value, bool):
            return value
        if isinstance(value, int):
            if not -1 << 63 <= value < 1 << 64:
                raise ValueError(f"{self._subject(path)} is an integer of more than 64 bits; pass it as a string")
            return int(value)
        if isinstance(value, float):
            return float(value)
        if isinstance(value, str):
            try:
                return value.encode().decode()
            except UnicodeError:
                raise ValueError(f"{self._subject(path)} is a string that is not valid UTF-8; use bytes for binary data") from None
        if isinstance(value, (bytes, bytearray, memoryview)):
            return bytes(value)
        if isinstance(value, datetime.datetime):
            if value.tzinfo is None or value.utcoffset() is None:
                raise ValueError(f"{self._subject(path)} is a datetime without a time zone; set its tzinfo")
            return msgpack.Timestamp.from_unix_nano(_nanoseconds(value - datetime.datetime.fromtimestamp(0, datetime.timezone.utc)))
        if isinstance(value, datetime.timedelta):
            seconds, rest = divmod(abs(total := _nanoseconds(value)), 10**9)
            return f"{'-' if total < 0 else ''}{seconds}.{rest:09}".rstrip("0").rstrip(".") + "s"

        advice = "pass a future for it from client.compute" if hasattr(value, "__dask_graph__") else "convert it to plain values"
        raise TypeError(f"{self._subject(path)} is a {type(value).__name__}, which cannot be sent; {advice}")

    def check(self, schema: Any) -> None:
        """Check the keywords type, format, properties, required, additionalProperties and items. The worker checks the rest."""
        self._check(self.value, schema, "")

    def _check(self, value: Any, schema: Any, path: str) -> None:
        if not isinstance(schema, dict) or (isinstance(value, dict) and FUTURE in value):
            return

        names = _strings(schema.get("type"))
        form = str(schema.get("format"))
        if names and not any(_has_type(value, name, form) for name in names):
            expected = [FORMATS.get(form, TYPES[name]) if name == "string" else TYPES[name] for name in names if name != "null"]
            raise TypeError(f"{self._subject(path)} is {KINDS[type(value)]}, expected {' or '.join(expected) or 'null'}")

        if isinstance(value, list) and "prefixItems" not in schema:
            for i, item in enumerate(value):
                self._check(item, schema.get("items"), f"{path}[{i}]")
        elif isinstance(value, dict):
            self._check_object({str(key): item for key, item in value.items()}, schema, path)

    def _check_object(self, value: dict[str, Any], schema: dict[str, Any], path: str) -> None:
        properties = schema.get("properties") or {}
        others = None if "patternProperties" in schema else schema.get("additionalProperties")
        for name, item in value.items():
            if properties.get(name, others) is False:
                valid = f"; valid fields: {', '.join(sorted(properties))}" if properties else "; it takes no fields"
                raise ValueError(f'{self._subject(path)} has an unknown field "{name}"{did_you_mean(name, properties) or valid}')
            self._check(item, properties.get(name, others), f"{path}.{name}")

        for name in _strings(schema.get("required")):
            if name not in value:
                raise ValueError(f'{self._subject(path)} is missing the required field "{name}"')


def _unwrapped(value: Any) -> Any:
    """Return the built-in value that an enum, path, dataclass or NumPy object stands for."""
    if isinstance(value, enum.Enum):
        value = value.value
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}

    numpy = sys.modules.get("numpy")
    if numpy and isinstance(value, (numpy.generic, numpy.ndarray)) and value.dtype.kind in "biufUO":  # times would become integers
        return value.tolist()
    return value


def _nanoseconds(delta: datetime.timedelta) -> int:
    return ((delta.days * 86400 + delta.seconds) * 10**6 + delta.microseconds) * 1000 + int(getattr(delta, "nanoseconds", 0))  # pandas


def _strings(keyword: Any) -> list[str]:
    return [item for item in (keyword if isinstance(keyword, list) else [keyword]) if isinstance(item, str)]


def _has_type(value: Any, name: str, form: str) -> bool:
    kind = type(value)
    if name == "string":
        if form == "gdask-raw":
            return kind in (str, bytes, int, float)
        return kind in {"binary": (bytes,), "date-time": (str, msgpack.Timestamp), "gdask-bytes": (str, int)}.get(form, (str,))
    if name == "integer" and kind is float:
        return bool(value.is_integer() and abs(value) < MAX_EXACT_FLOAT)
    return name not in TYPES or TYPES[name] == KINDS[kind] or (name == "number" and kind is int)


def did_you_mean(name: str, candidates: Collection[str]) -> str:
    """Return a suggestion to append to an error message, or "" if there is none."""
    by_folded = {candidate.lower(): candidate for candidate in candidates}
    similar = difflib.get_close_matches(name.lower(), by_folded, 1)
    return f'; did you mean "{by_folded[similar[0]]}"?' if similar else ""


def result_of(value: Any) -> Any:
    """Return a result as Python tasks see it. Dask's client decodes lists as tuples, and leaves times encoded."""
    kind = type(value)
    if kind is tuple:
        return [result_of(item) for item in value]
    if kind is dict:
        return {key: result_of(item) for key, item in value.items()}
    return value.to_datetime() if kind is msgpack.Timestamp else value
