"""Tests for the conversion and checking of runtime specs."""

import dataclasses
import datetime
import enum
import pathlib

import msgpack
import numpy
import pytest

from gdask._adapter import runtimetasks
from gdask._adapter.runtimespec import Spec, result_of
from gdask._session.outbox import Outbox

UTC = datetime.timezone.utc
SCHEMA = {
    "type": "object", "additionalProperties": False, "required": ["text"],
    "properties": {
        "text": {"type": "string"},
        "data": {"type": ["string", "null"], "format": "binary"},
        "counts": {"type": ["array", "null"], "items": {"type": "integer"}},
        "other": {"anyOf": [{"type": "string"}]},
    },
}


@dataclasses.dataclass
class Query:
    text: pathlib.PurePosixPath


class Mode(str, enum.Enum):
    FAST = "fast"


@pytest.mark.parametrize(("value", "plain"), [
    (Query(pathlib.PurePosixPath("a/b")), {"text": "a/b"}),
    ((Mode.FAST, numpy.int64(2**62), numpy.array([0.5]), bytearray(b"a")), ["fast", 2**62, [0.5], b"a"]),
    ([datetime.timedelta(seconds=100), -datetime.timedelta(microseconds=1), datetime.timedelta()], ["100s", "-0.000001s", "0s"]),
    (datetime.datetime(1969, 12, 31, 23, 59, 59, 999_999, UTC), msgpack.Timestamp(-1, 999_999_000)),
])
def test_spec_value_conversion(value, plain):
    assert Spec("r", value).value == plain


@pytest.mark.parametrize(("value", "message"), [
    ({"txt": ""}, 'runtime r: spec has an unknown field "txt"; did you mean "text"'),
    ({}, 'missing the required field "text"'),
    ({"text": None}, '"text" is null, expected a string'),
    ({"text": "", "data": "abcd"}, "is a string, expected bytes"),
    ({"text": "", "counts": [1.0, True]}, r'"counts\[1\]" is a boolean, expected an integer'),
    ({"other": 2**64}, "more than 64 bits"),
    ({"other": "\ud800"}, "not valid UTF-8"),
    ({"other": datetime.datetime(2030, 1, 1)}, "without a time zone"),
    ({"other": numpy.datetime64(1, "ns")}, "datetime64, which cannot be sent"),
    ({"other": {"__Future__": "key"}}, "reserved"),
    ({"other": {1.5: 1}}, "key of type float"),
])
def test_invalid_specs(value, message):
    with pytest.raises((TypeError, ValueError), match=message):
        Spec("r", value).check(SCHEMA)


def test_schema_rejects_only_known_errors():
    Spec("r", {"text": "", "data": None, "other": 1}).check(SCHEMA)
    runtimetasks.Runtimes({"other": SCHEMA}, complete=False).check(Spec("r", {}))
    runtimetasks.Runtimes({"r": None}, complete=True).check(Spec("r", "any spec"))


def test_result_conversion():
    assert result_of(({"at": msgpack.Timestamp(1), "tags": ()},)) == [{"at": datetime.datetime.fromtimestamp(1, UTC), "tags": []}]


def test_tasks_kept_for_replay():
    task = runtimetasks._encode(Spec("r", {"text": "a"}), {"key": "k", "timeout": None})
    sent = Outbox(1 << 20)
    sent.add({"op": "update-graph", "gdask_tasks": [task], "keys": ["k"]})
    [message] = sent.replay((), 0)
    assert message["gdask_tasks"][0]["run_spec"].frames == [msgpack.packb({"text": "a"})]
