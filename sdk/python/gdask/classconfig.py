"""The typed configuration of a `gdask.WorkerClass`: its fields, their validation and their JSON schema."""

from __future__ import annotations

import difflib
import enum
import inspect
import json
import os
import pathlib
import sys
import types
import typing
from collections import abc
from typing import Annotated, Any, ClassVar, Literal, NamedTuple, Union

RESERVED = ("worker", "startup_variables", "setup", "execute", "resources", "teardown")

SCALARS: dict[Any, tuple[str, str]] = {  # the JSON type and its description
    bool: ("boolean", "true or false"), int: ("integer", "an integer"), float: ("number", "a number"), str: ("string", "a string"),
    pathlib.Path: ("string", "a path"), type(None): ("null", "null"),
}  # fmt: skip
LISTS = (list, tuple, abc.Sequence)
MAPPINGS = (dict, abc.Mapping)
UNIONS = (Union, types.UnionType)
NOT_FINITE = ("inf", "infinity", ".inf", "nan")  # sent as strings, since JSON has no such numbers


class ConfigError(TypeError):
    """An invalid configuration. Values are never quoted, because they may be secrets."""

    def __init__(self, message: str, problems: abc.Sequence[tuple[str, str]] = ()) -> None:
        super().__init__(message)
        self.problems = list(problems)  # (field, message)


class Field(NamedTuple):
    """An annotated attribute of a class."""

    type: Any
    required: bool
    default: Any


def fields_of(cls: type) -> dict[str, Field]:
    """Return the configuration fields of a class, including inherited ones."""
    fields = {}
    for base in reversed(cls.__mro__):
        for name, annotation in _annotations_of(base).items():
            if name.startswith("_") or (name == "worker" and name not in vars(base)) or base.__module__ == "gdask.classes":
                continue
            if name in RESERVED:
                raise TypeError(f"{cls.__name__}.{name} cannot be a configuration field, because WorkerClass uses that name; rename it")

            try:
                holder = type("Holder", (), {"__annotations__": {name: annotation}, "__module__": base.__module__})
                kind = typing.get_type_hints(holder, include_extras=True)[name]  # one at a time, since private ones may not resolve
                if (typing.get_origin(kind) or kind) is ClassVar:
                    continue
                _schema(kind)
            except (NameError, TypeError) as e:
                raise TypeError(
                    f"{cls.__name__}.{name} is annotated, which makes it a configuration field, but {e}; use bool, int, float, str, "
                    f"Path, Literal, Enum, or a list, dict or union of those, or rename it to _{name} if it is not configuration"
                ) from None
            fields[name] = Field(kind, not hasattr(cls, name), getattr(cls, name, None))
    return fields


def _annotations_of(cls: type) -> dict[str, Any]:
    if sys.version_info >= (3, 14):
        import annotationlib

        return annotationlib.get_annotations(cls, format=annotationlib.Format.FORWARDREF)
    return inspect.get_annotations(cls)


def convert(cls: type, config: abc.Mapping[str, Any]) -> dict[str, Any]:
    """Return the configured values as the types of their fields, or raise a ConfigError that lists every problem."""
    fields = fields_of(cls)
    values = {}
    problems = []
    for name, value in config.items():
        if name not in fields:
            close = difflib.get_close_matches(name, fields, 1)
            valid = f"valid fields are {', '.join(fields)}" if fields else "the class has no annotated attributes"
            problems.append((name, f"unknown field, did you mean {close[0]!r}?" if close else f"unknown field; {valid}"))
            continue

        try:
            values[name] = _convert(value, fields[name].type)
        except ConfigError as e:
            problems.append((name, str(e)))

    problems += ((name, "required field is missing") for name, field in fields.items() if field.required and name not in config)
    if problems:
        raise ConfigError(f"invalid configuration for {cls.__name__}: " + "; ".join(f"{n}: {text}" for n, text in problems), problems)
    return values


def schema_of(cls: type) -> dict[str, Any]:
    """Return the JSON schema of a class's configuration."""
    fields = fields_of(cls)
    properties = {name: _schema(f.type) | ({} if f.required else {"default": _plain(f.default)}) for name, f in fields.items()}
    required = [name for name, f in fields.items() if f.required]
    return {"type": "object", "additionalProperties": False, "properties": properties} | ({"required": required} if required else {})


def _plain(value: Any) -> Any:
    def encode(v: Any) -> Any:
        if isinstance(v, (enum.Enum, os.PathLike)):
            return v.value if isinstance(v, enum.Enum) else os.fspath(v)
        raise TypeError(f"a value of type {type(v).__name__} cannot be configuration; use an attribute that starts with an underscore")

    return json.loads(json.dumps(value, default=encode), parse_constant=str)


def _choices(kind: Any) -> list[Any] | None:
    """Return the values of a Literal or the members of an Enum, and None for other types."""
    if typing.get_origin(kind) is Literal:
        return list(typing.get_args(kind))
    return list(kind) if isinstance(kind, enum.EnumMeta) else None


def _schema(kind: Any) -> dict[str, Any]:
    origin = typing.get_origin(kind) or kind
    args = typing.get_args(kind)

    if origin is Annotated:
        return _schema(args[0]) | next(({"description": text} for text in args[1:] if isinstance(text, str)), {})
    if kind is Any:
        return {}
    if kind in SCALARS:
        return {"type": SCALARS[kind][0]}
    if (choices := _choices(kind)) is not None:
        return {"type": sorted({_schema(type(choice))["type"] for choice in _plain(choices)}), "enum": _plain(choices)}
    if origin in UNIONS:
        return {"anyOf": [_schema(arg) for arg in args]}
    if origin in LISTS and args[1:] in ((), (...,)) and (origin is not tuple or len(args) != 1):
        return {"type": "array", "items": _schema(args[0] if args else Any)}
    if origin in MAPPINGS and args[:1] in ((), (str,)):
        return {"type": "object", "additionalProperties": _schema(args[1] if args else Any)}
    raise TypeError(f"its type {kind!r} cannot be written in a configuration file")


def _convert(value: Any, kind: Any) -> Any:
    origin = typing.get_origin(kind) or kind
    args = typing.get_args(kind)

    if origin is Annotated:
        return _convert(value, args[0])
    if kind is Any:
        return value

    if origin in UNIONS:
        for arg in sorted(args, key=lambda arg: arg is not type(value)):  # an int stays one in float | int
            try:
                return _convert(value, arg)
            except ConfigError:
                pass
    elif (choices := _choices(kind)) is not None:
        for choice in choices:
            if value is choice or (type(value), value) == (type(_plain(choice)), _plain(choice)):
                return choice
    elif origin in LISTS and isinstance(value, (list, tuple)):
        items = [_convert_item(f"item {i}", item, args[0] if args else Any) for i, item in enumerate(value)]
        return tuple(items) if origin is tuple else items
    elif origin in MAPPINGS and isinstance(value, abc.Mapping) and all(isinstance(key, str) for key in value):
        return {key: _convert_item(f"entry {key!r}", item, args[1] if args else Any) for key, item in value.items()}
    elif kind is pathlib.Path and isinstance(value, (str, os.PathLike)):
        return pathlib.Path(value)
    elif kind is float and (type(value) is int or (isinstance(value, str) and value.lower().lstrip("+-") in NOT_FINITE)):
        return float(value.replace(".", "") if isinstance(value, str) else value)
    elif kind in SCALARS and isinstance(value, kind) and isinstance(value, bool) == (kind is bool):
        return value

    raise ConfigError(f"must be {_describe(kind)}" + ("" if _choices(kind) else f", not {type(value).__name__}"))


def _convert_item(name: str, value: Any, kind: Any) -> Any:
    try:
        return _convert(value, kind)
    except ConfigError as e:
        raise ConfigError(f"{name} {e}") from None


def _describe(kind: Any) -> str:
    origin = typing.get_origin(kind) or kind
    args = typing.get_args(kind)

    if origin is Annotated:
        return _describe(args[0])
    if origin in UNIONS:
        return " or ".join(map(_describe, args))
    if (choices := _choices(kind)) is not None:
        return "one of " + ", ".join(map(repr, _plain(choices)))
    if origin in LISTS or origin in MAPPINGS:
        noun, item = ("a list", args[:1]) if origin in LISTS else ("a mapping with string keys", args[1:])
        return noun + (f" in which each value is {_describe(item[0])}" if item and item[0] is not Any else "")
    return SCALARS[kind][1]
