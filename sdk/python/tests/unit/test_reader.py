"""In-process tests of the graph reader on real graphs."""

import email.errors
import operator
import pickle
from concurrent.futures import ThreadPoolExecutor, wait

import dask
import dask._expr
import msgpack
import numpy as np
import pytest
from dask._task_spec import Task, TaskRef
from distributed.protocol import Serialized, serialize, to_serialize
from distributed.protocol.core import dumps, loads
from distributed.protocol.serialize import ToPickle

from gdask_graph import codec, reader


def message(graph, keys, **fields):
    """Return the frames of an update-graph message as a client would send them."""
    expr = dask._expr.LLGExpr(graph) if isinstance(graph, dict) else graph
    msg = {
        "op": "update-graph",
        "expr_ser": Serialized(*serialize(to_serialize(expr), on_error="raise")),
        "keys": set(keys),
        "internal_priority": None,
        "actors": None,
        "annotations": ToPickle({}),
    }
    annotations = fields.pop("annotations", None)
    if annotations:
        fields["annotations"] = ToPickle(annotations)
    return [bytes(f) for f in dumps(msg | fields)]


def run_spec(task):
    """Deserialize a task's run spec as a worker would, embedded in a message."""
    first = msgpack.packb({"run_spec": {"__Pickled__": 1}})
    return loads([first, *task.run_spec])["run_spec"]


def by_key(tasks):
    return {msgpack.unpackb(t.key, use_list=False): t for t in tasks}


def inc(x):
    return x + 1


def test_chain_culled_and_ordered():
    graph = {
        "a": Task("a", inc, 1),
        ("b", 0, 1.5): Task(("b", 0, 1.5), operator.add, TaskRef("a"), 10),
        "unwanted": Task("unwanted", inc, 1),
    }
    tasks = by_key(reader.read(message(graph, [("b", 0, 1.5)])))
    assert set(tasks) == {"a", ("b", 0, 1.5)}
    last = tasks[("b", 0, 1.5)]
    assert last.dependencies == [tasks["a"].key]
    assert tasks["a"].order < last.order
    assert run_spec(last)({"a": run_spec(tasks["a"])({})}) == 12


def test_collections_keep_tuple_keys():
    da = pytest.importorskip("dask.array")
    x = da.ones((4, 4), chunks=2).sum()
    tasks = by_key(reader.read(message(dask._expr.HLGExpr(x.dask), x.__dask_keys__())))
    assert all(isinstance(k, tuple) for k in x.__dask_keys__())
    assert set(x.__dask_keys__()) <= set(tasks)


def test_large_arrays_out_of_band():
    array = np.arange(1_000_000)
    [task] = reader.read(message({"a": Task("a", np.sum, array)}, ["a"]))
    assert len(task.run_spec) == 2 and len(task.run_spec[1]) == array.nbytes
    assert run_spec(task)() == array.sum()


def test_annotations_evaluated():
    graph = {"a": Task("a", inc, 1), "b": Task("b", inc, 2)}
    annotations = {
        "priority": lambda key: {"a": 3, "b": 4}[key],
        "retries": 2,
        "workers": "tcp://127.0.0.1:1",
        "allow_other_workers": True,
        "resources": {"GPU": 1},
        "mine": "x",
    }
    tasks = by_key(reader.read(message(graph, "ab", annotations=annotations, actors=["b"])))
    a, b = tasks["a"], tasks["b"]
    assert (a.priority, b.priority, a.retries) == (3, 4, 2)
    assert a.workers == ["tcp://127.0.0.1:1"] and a.allow_other_workers
    assert a.resources == {"GPU": 1.0}
    assert msgpack.unpackb(a.annotations[0])["mine"] == "x"
    assert (a.actor, b.actor) == (False, True)


def test_annotations_layer_precedence():
    with dask.annotate(retries=5):
        x = dask.delayed(inc)(1)
    tasks = reader.read(message(dask._expr.HLGExpr(x.dask), [x.key], annotations={"retries": 1}))
    assert [t.retries for t in tasks if msgpack.unpackb(t.key) == x.key] == [5]


def test_annotations_non_msgpack():
    graph = {"a": Task("a", inc, 1)}
    [task] = reader.read(message(graph, ["a"], annotations={"odd": complex(1, 2)}))
    assert msgpack.unpackb(task.annotations[0]) == {"odd": {"__Pickled__": 0}}
    assert len(task.annotations) > 1


def test_graph_unreadable_error():
    frames = message({"a": Task("a", inc, 1)}, ["a"])
    frames = [f.replace(b"LLGExpr", b"NoSuchX") for f in frames]
    with pytest.raises(RuntimeError, match="GDASK_PYTHON"):
        reader.read(frames)


def main_function(text="def f(x):\n    return x * 2\n"):
    space = {"__name__": "__main__"}
    exec(text, space)
    return space["f"]


def test_main_function_pickled_once():
    f = main_function()
    graph = {f"k{i}": Task(f"k{i}", f, i) for i in range(3)}
    tasks = by_key(reader.read(message(graph, graph)))
    assert [run_spec(tasks[f"k{i}"])() for i in range(3)] == [0, 2, 4]


def test_main_function_sent_once_when_fused():
    f = main_function()
    graph = {("k", i): Task.fuse(Task(("f", i), f, i), Task(("k", i), inc, TaskRef(("f", i)))) for i in range(20)}
    frames = [bytes(frame) for task in reader.read(message(graph, graph)) for frame in task.run_spec]
    assert sum(b"cloudpickle" in frame for frame in frames) == 1


def decode(data):
    out = {}
    for number, value in codec.fields(data):
        out.setdefault(number, []).append(value if isinstance(value, int) else bytes(value))
    return out


def test_response_fields():
    t = reader.Task(b"k", [b"d1", b"d2"], [b"h", b""], order=-3, priority=1.5, retries=300,
                    workers=["w"], allow_other_workers=True, resources={"GPU": 2.0}, actor=True)
    got = decode(decode(b"".join(codec.read_responses([t])))[1][0])
    assert got[1] == [b"k"] and got[2] == [b"d1", b"d2"] and got[3] == [b"h", b""]
    assert got[4] == [2**64 - 3] and got[6] == [300] and got[7] == [b"w"] and got[8] == [1] and got[10] == [1]
    assert decode(got[9][0])[1] == [b"GPU"]


@pytest.mark.parametrize("bad", [b"\x0a\x05ab", b"\xff" * 11, b"\x0b", b"\x0a"])
def test_malformed_messages_rejected(bad):
    with pytest.raises(ValueError):
        list(codec.fields(bad))


def test_errors_preserve_class():
    from gdask_graph.server import pickled

    try:
        raise KeyError("x")
    except KeyError as e:
        exception, traceback = pickled(e)
    assert isinstance(pickle.loads(exception), KeyError)
    assert traceback


def joined(frames, size):
    joiner = codec.Joiner()
    parts = list(codec.cut(frames, size))
    assert all(sum(map(len, part)) <= size for part, _ in parts)
    for part, rest in parts:
        joiner.add([memoryview(bytes(f)) for f in part], rest)
    return [bytes(f) for f in joiner.frames]


@pytest.mark.parametrize("sizes", [[], [0], [7], [10], [11], [2, 1], [10, 0, 1], [0, 23, 0, 0, 10, 7], [30]])
def test_parts_reassemble_frames(sizes):
    frames = [bytes([i + 1]) * n for i, n in enumerate(sizes)]
    assert joined(frames, 10) == frames


def test_parts_sized_in_bytes():
    array = np.arange(12.0).reshape(3, 4)
    assert joined([memoryview(array)], 10) == [array.tobytes()]


@pytest.mark.parametrize("parts", [[([b"a"], 1), ([b"ab"], 0)], [([b"a"], 2), ([b"a"], 0)], [([], 2)], [([b"a"], 3), ([b"a"], 1)]])
def test_parts_mismatch_rejected(parts):
    joiner = codec.Joiner()
    with pytest.raises((ValueError, IndexError)):
        for part, rest in parts:
            joiner.add([memoryview(f) for f in part], rest)


def test_parts_large_tasks():
    graph = {"a": Task("a", np.sum, np.arange(2 * codec.PART, dtype="u1"))}
    [whole] = reader.read(message(graph, graph))
    joiner = codec.Joiner()
    parts = [decode(part) for part in codec.read_responses([whole])]
    for part in parts:
        [task] = part[1]
        joiner.add(map(memoryview, decode(task)[3]), *part.get(3, [0]))
    assert len(parts) == 3 and 3 not in parts[-1]
    assert [bytes(f) for f in joiner.frames] == [bytes(f) for f in whole.run_spec]


def test_concurrent_graphs_import_one_package(tmp_path, monkeypatch):
    """Python locks a submodule before its package, so the two loads would each hold a module that the other needs."""
    (tmp_path / "crossed").mkdir()
    (tmp_path / "crossed/__init__.py").write_text("import builtins\nbuiltins.meet()\nfrom .head import A\nfrom .tail import B")
    (tmp_path / "crossed/head.py").write_text("A = MessageError = int")
    (tmp_path / "crossed/tail.py").write_text("from crossed import A\nB = MessageError = A")
    monkeypatch.syspath_prepend(tmp_path)

    frames = message({"a": Task("a", email.errors.MessageError)}, ["a"])

    def read(module):  # Dask would import the package while it builds a message
        return len(list(reader.read([f.replace(b"email.errors", module) for f in frames])))

    with ThreadPoolExecutor(1) as other:
        second = []

        def meet():
            second.append(other.submit(read, b"crossed.tail"))
            wait(second, timeout=0.2)  # it cannot finish before this import has

        monkeypatch.setattr("builtins.meet", meet, raising=False)
        assert read(b"crossed.head") == second[0].result() == 1
