"""Tests of what a resumable job stores, checks and reports, without a cluster."""

import functools
import os
import shutil
import subprocess
import sys
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pyarrow as pa
import pytest
from dask._task_spec import DataNode, Task, TaskRef

import resuming
from gdask._adapter.graphs import Graph
from gdask._resume.entries import encode_line
from gdask._resume.frontier import Collector, Frontier
from gdask._resume.store import Store
from resuming import define, shipped

DECLARED = [sys.modules[__name__], os, sys.modules["_thread"]]
running = functools.partial(resuming.running, reuse=DECLARED)


@pytest.fixture(autouse=True)
def in_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def attempt(nodes, outputs=None, **options):
    """Run a block that fails at its end, and return the run."""
    with running(Path("progress").absolute(), **options) as run:
        run.values = run.compute(nodes, outputs or [node.key for node in nodes], order=str)
    return run


def repeated(nodes, change=lambda: None):
    """Return the tasks that run again after a change."""
    attempt(nodes)
    change()
    return attempt(nodes).computed


def stored_values():
    return list(Path("progress").glob("*/*/*.value"))


def large(*_):
    return os.urandom(10_000)


def draw():
    return uuid.uuid4().hex


def test_identical_calls_keep_their_own_results():
    nodes = [Task(key, draw) for key in "abc"]
    with running("progress") as run:
        first = [run.compute(nodes, list("abc")) for _ in range(2)]
    with running("progress") as run:
        assert [run.compute(nodes, list("abc")) for _ in range(2)] == first
        assert run.computed == []
        assert len({*first[0], *first[1], *run.compute(nodes, list("abc"))}) == 9


def test_added_computation_costs_later_ones_nothing():
    nodes = [Task("a", large), Task("b", len, TaskRef("a")), Task("c", type, TaskRef("a"))]
    attempt(nodes, ["b"])
    with running("progress") as run:
        run.compute(nodes, ["c"])
        run.compute(nodes, ["b"])
    assert run.computed == ["a", "c"]


def read(*parts):
    return Path(*parts).read_text()


def test_result_stays_invalid_after_its_input_is_stored_again():
    nodes = [Task("a", read, "in"), Task("b", str.upper, TaskRef("a"))]
    Path("in").write_text("old")
    attempt(nodes, ["b"])
    Path("in").write_text("new")
    attempt(nodes, ["a"])
    run = attempt(nodes, ["b"])
    assert (run.values, run.computed) == (["NEW"], ["b"])


def test_edit_can_be_ignored_after_a_run_without_the_keyword(monkeypatch, capsys):
    def nodes(body):
        step = define(monkeypatch, f"def step(i): return {body}").step
        return [Task(key, step, key) for key in "ab"]

    def edited(body, **options):
        return attempt(nodes(body), reuse=[sys.modules["steps"]], **options)

    edited("i * 1000", limit=1)
    edited("i", limit=0)
    assert "variable changed: steps.step\n  If the edit does not affect" in capsys.readouterr().err
    assert edited("i", ignores_code=True).values == ["a" * 1000, "b"]
    assert "as ignore_code_changes asks: steps.step" in capsys.readouterr().err


def read_in_thread(name):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(read, name.lower()).result()


def read_natively(path):
    with pa.OSFile(str(path)) as file:
        return file.read()


def read_directory_natively(directory):
    return read_natively(f"{directory}/in.txt")


def read_first_natively(paths):
    return read_natively(paths[-1])


def read_literal_natively():
    return read_natively("raw/in.txt")


def read_with_program(*parts):
    return subprocess.check_output(["cat", os.path.join(*parts)])


@pytest.mark.parametrize("nodes", [
    [Task("a", read, "raw", "in.txt")],
    [Task("a", read_in_thread, "RAW/IN.TXT")],
    [Task("a", read_natively, "raw/in.txt")],
    [Task("a", read_natively, Path("raw/in.txt"))],
    [Task("a", read_natively, TaskRef("0")), DataNode("0", "raw/in.txt")],
    [Task("a", read_natively, TaskRef("0")), Task("0", str.lower, "RAW/IN.TXT")],
    [Task("a", read_first_natively, TaskRef("0")), Task("0", str.split, "other raw/in.txt")],
    [Task("a", read_literal_natively)],
    [Task("a", read_directory_natively, "raw")],
    [Task("a", read_with_program, "raw", "in.txt")],
])  # fmt: skip
def test_changed_input_is_noticed_despite_its_size_and_date(nodes):
    path = Path("raw/in.txt")
    path.parent.mkdir()
    path.write_text("old")
    assert "a" not in repeated(nodes)

    before = path.stat()
    while path.stat().st_ctime_ns == before.st_ctime_ns:  # the clock of a file system is coarse
        path.write_text("new")
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert "a" in attempt(nodes).computed


def read_optional(name):
    try:
        return read(f"{name}.txt")
    except FileNotFoundError:
        return ""


def test_new_file_is_noticed():
    Path("raw").mkdir()
    nodes = [Task("a", read_optional, "raw/extra"), Task("b", os.listdir, "raw"), Task("c", read_optional, "raw/other")]
    assert repeated(nodes, lambda: Path("raw/extra.txt").write_text("1")) == ["a", "b"]


def has(path):
    return os.path.exists(path)


def test_probed_created_and_removed_paths_are_checked():
    Path("old").touch()
    nodes = [Task("a", has, "extra"), Task("b", os.mkdir, "made"), Task("c", os.remove, "old"), Task("d", len, "extra")]
    assert repeated(nodes) == []
    assert repeated(nodes, lambda: (Path("extra").write_text("1"), os.rmdir("made"), Path("old").touch())) == ["a", "b", "c"]


def test_relative_path_depends_on_working_directory(tmp_path, monkeypatch):
    nodes = [Task("a", read, "in.py"), Task("b", read, tmp_path / "one" / "in.py")]
    for name in "one", "two":
        (tmp_path / name).mkdir()
        (tmp_path / name / "in.py").write_text(name)
        monkeypatch.chdir(tmp_path / name)
        with running(tmp_path / "progress") as run:
            assert run.compute(nodes, ["a", "b"]) == [name, "one"]
    assert run.computed == ["a"]


@pytest.mark.parametrize("value", [b"a\0/*", "a\0/*", "*", "[z-a]*", "**/\udcff*", "a" * 300 + "/*"])
def test_value_that_resembles_a_pattern_is_reused(value):
    nodes = [Task("a", part, value, None), Task("b", part, TaskRef("a"), None)]
    assert repeated(nodes, Path("other").touch) == []


def test_column_is_not_a_directory():
    Path("data").mkdir()
    assert repeated([Task(("getitem", 0), len, "data")], Path("data/new").touch) == []


def sample(is_random):
    return os.urandom(1000) if is_random else bytes(1000)


def part(data, size):
    return data[:size]


@pytest.mark.parametrize("is_random", [False, True])
def test_results_of_two_samples_are_never_combined(is_random):
    def nodes(size):
        return [Task("sample", sample, is_random), Task("a", part, TaskRef("sample"), 10), Task("b", part, TaskRef("sample"), size)]

    attempt(nodes(10), ["a", "b"])
    if is_random:
        with pytest.raises(RuntimeError, match="cannot reuse a result of sample"):
            attempt(nodes(20), ["a", "b"])
        attempt(nodes(20), ["a", "b"], limit=1)  # killed with the new sample and the old a

    run = attempt(nodes(20), ["a", "b"])
    assert run.values[1].startswith(run.values[0])
    assert run.computed == (["a", "b"] if is_random else ["sample", "b"])


def write(directory, name):
    Path(directory, "tmp").write_text(name)
    os.replace(Path(directory, "tmp"), Path(directory, name))


def test_only_changed_outputs_are_written_again(capsys):
    Path("out").mkdir()
    nodes = [*(Task(name, write, "out", name) for name in "abc"), Task("d", len, {"directory": "out"})]
    assert repeated(nodes, lambda: (os.unlink("out/a"), Path("out/b").write_text("edited"))) == ["a", "b"]
    assert "Computing 1 (b): file changed: out/b\n  Computing 1 (a): file deleted: out/a" in capsys.readouterr().err


def append(line):
    with open("job.log", "a") as log:
        print(line, file=log)


def test_log_may_grow_but_not_lose_lines():
    nodes = [Task("a", append, "a"), Task("b", append, "b"), Task("c", len, "job.log")]
    assert repeated(nodes, lambda: append("more")) == []
    Path("job.log").write_text("a\nother lines\n")
    assert attempt(nodes).computed == ["b", "c"]


def test_values_behind_frontier_are_dropped():
    nodes = [Task("a", large), Task("b", large, TaskRef("a")), Task("c", large, TaskRef("a")), Task("d", large, TaskRef("b"), TaskRef("c"))]
    counts = []
    for _ in nodes:
        attempt(nodes, ["d"], limit=1)
        counts.append(len(stored_values()))
    assert counts == [1, 2, 2, 1]


def test_input_of_unnamed_task_is_kept():
    nodes = [Task("a", large), Task("b", len, TaskRef("a")), Task("c", slice, TaskRef("a"), TaskRef("future"))]
    with running("progress") as run, pytest.warns(UserWarning, match="computed from futures"):
        specs = run.job.rewrite(run.client, Graph({node.key: node for node in nodes}), ["b", "c"]).specs
        shipped(specs["b"])({"a": shipped(specs["a"])({})})
    assert len(stored_values()) == 1


def test_task_that_ran_twice_depends_on_both_versions_of_its_input():
    nodes = {"a": Task("a", read, "in"), "b": Task("b", str.upper, TaskRef("a"))}
    Path("in").write_text("old")
    with running(Path("progress").absolute()) as run:
        specs = run.job.rewrite(run.client, Graph(nodes), ["b"]).specs
        shipped(specs["b"])({"a": shipped(specs["a"])({})})
        Path("in").write_text("newer")
        shipped(specs["a"])({})  # as after the loss of its worker
    assert attempt(nodes.values(), ["b"]).values == ["NEWER"]


def read_in_shared_pool(name):
    return sys.shared_pool.submit(read, f"{name}.txt").result()


def test_thread_of_earlier_task_is_observed(monkeypatch):
    for name in "ab":
        Path(f"{name}.txt").write_text("old")
    with ThreadPoolExecutor(1) as pool:
        monkeypatch.setattr(sys, "shared_pool", pool, raising=False)
        nodes = [Task(name, read_in_shared_pool, name) for name in "ab"]
        assert repeated(nodes, lambda: Path("b.txt").write_text("newer")) == ["b"]


def test_identical_outputs_keep_their_positions():
    def compute(run, keys):
        graph = Graph({key: Task(key, draw) for key in keys})
        specs = run.job.compute(run.client, lambda *_: run.job.rewrite(run.client, graph, sorted(keys)), graph, keys).specs
        return [shipped(specs[key])({}) for key in keys]

    with running("progress") as run:
        first = compute(run, ["a", "b"])
    with running("progress") as run:
        assert compute(run, ["y", "x"]) == first


def test_sample_behind_unstored_step_must_repeat_too():
    def nodes(size):
        middle = Task("iterator", lambda data: (byte for byte in [data]), TaskRef("sample"))
        return [Task("sample", sample, True), middle, Task("a", next, TaskRef("iterator")), Task("b", part, TaskRef("sample"), size)]

    attempt(nodes(10), ["a", "b"])
    with pytest.raises(RuntimeError, match="cannot reuse a result of sample"):
        attempt(nodes(20), ["a", "b"])


def test_line_is_read_once_it_is_complete():
    store = Store("progress", print)
    log = Path(store.run_directory, "0123456789abcdef.log")
    line = encode_line("result", "entry", 1.0, [], [], {"inline": ""})
    log.write_bytes(line[:20])
    assert list(store.new_values()) == []
    log.write_bytes(line)
    assert list(store.new_values()) == [("entry", {"inline": ""})]
    assert list(store.new_values()) == []
    store.close()


def test_value_that_others_can_write_to_is_not_loaded():
    attempt([Task("a", large)])
    stored_values()[0].chmod(0o602)
    with pytest.warns(UserWarning, match="other users can write to"):
        assert attempt([Task("a", large)]).computed == ["a"]


def test_frontier_keeps_inputs_of_unstored_call():
    frontier = Frontier({"a": [], "unstored": ["a"], "c": ["unstored"], "d": ["unstored"]}, ["c", "d"])
    assert [frontier.add(key, key.upper()) for key in "acd"] == [[], [], ["A"]]


def zeros():
    return np.zeros(4_000_000)


@pytest.mark.parametrize(("source", "users", "count"), [
    (Task("a", np.zeros, 40_000_000), "b", 0),
    (Task("a", np.zeros, 4_000_000), "bc", 1),
    (Task("a", zeros), "b", 1),
])  # fmt: skip
def test_only_cheap_library_step_with_one_user_is_not_stored(source, users, count):
    attempt([source, *(Task(key, len, TaskRef("a")) for key in users)], list(users), limit=1)
    assert len(stored_values()) == count


def test_unpicklable_result_costs_only_its_entry():
    nodes = [Task("a", threading.Lock), Task("b", bool, TaskRef("a")), Task("c", callable, TaskRef("a"))]
    attempt(nodes, ["b", "c"], limit=2)
    assert attempt(nodes, ["b", "c"]).computed == ["a", "c"]


def test_full_disk_keeps_room_for_output(monkeypatch):
    nodes = [Task("a", large), Task("b", len, TaskRef("a"))]
    usage = shutil.disk_usage(".")._replace(total=10**6, free=105_000)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
    assert repeated(nodes) == ["a"]
    assert stored_values() == []


@pytest.mark.parametrize(("pattern", "count"), [("*.value", 1), ("plan.log", 0), ("copy.log", 0), ("????????????????.log", 0)])
def test_damaged_file_costs_at_most_one_entry(pattern, count):
    nodes = [Task(key, large) for key in "abc"]
    attempt(nodes)
    file = next(Path("progress").glob(f"*/*/{pattern}"))
    file.write_bytes(b"x" * file.stat().st_size)
    with pytest.warns(UserWarning, match="damaged entry") as caught:
        assert len(attempt(nodes).computed) == count
    assert len(caught) == 1


def test_value_damaged_after_planning_is_not_loaded():
    nodes = {"a": Task("a", large)}
    attempt(nodes.values())
    with running("progress") as run:
        load = shipped(run.job.rewrite(run.client, Graph(nodes), ["a"]).specs["a"])
        content = bytearray(stored_values()[0].read_bytes())
        content[5000] ^= 1  # it still unpickles
        stored_values()[0].write_bytes(content)
        with pytest.raises(RuntimeError, match="wrong checksum"):
            load({})


def test_hung_file_system_does_not_hold_the_collector(monkeypatch):
    responds = threading.Event()
    store = SimpleNamespace(new_values=lambda: responds.wait() and [])
    monkeypatch.setattr("gdask._resume.frontier.STOP_TIMEOUT", 0.01)
    with ThreadPoolExecutor() as pool:
        try:
            assert pool.submit(Collector(store).stop).result(timeout=30) is None
        finally:
            responds.set()


def test_failed_planning_leaves_graph_unchanged(monkeypatch):
    monkeypatch.setattr("gdask._resume.job.Plan", None)
    graph = Graph({"a": Task("a", draw)})
    with running("progress") as run, pytest.warns(UserWarning, match="cannot plan"):
        assert run.job.rewrite(run.client, graph, ["a"]) is graph


def test_directory_has_one_job_at_a_time():
    with running("progress"):
        with pytest.raises(RuntimeError, match="another job is using progress"):
            Store("progress", print)
    Store("progress", print).close()


@pytest.mark.parametrize("pattern", ["progress", "progress/*", "progress/*/v2-*"])
def test_directory_that_others_can_write_to_is_refused(pattern):
    attempt([Task("a", large)])
    path = next(Path().glob(pattern))
    path.chmod(0o770)
    with pytest.raises(PermissionError, match="other users can write to"):
        attempt([Task("a", large)])
    path.chmod(0o700)
    assert attempt([Task("a", large)]).computed == []


@pytest.mark.parametrize("forces_owner", [False, True])
def test_other_owner_is_accepted_only_if_the_volume_forces_it(forces_owner, monkeypatch):
    attempt([Task("a", large)])
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    if forces_owner:
        assert attempt([Task("a", large)]).computed == []
    else:
        monkeypatch.setattr("gdask._resume.entries._owner_of_new_files", lambda _: os.geteuid())
        with pytest.raises(PermissionError, match="belongs to another user"):
            attempt([Task("a", large)])


def test_success_deletes_only_own_files():
    attempt([Task("a", large)])
    others = [directory / "notes.log" for directory in (Path("progress"), *Path("progress").glob("*"), *Path("progress").glob("*/v2-*"))]
    for other in others:
        other.touch()
    attempt([Task("a", large)], succeeds=True)
    assert sorted(path for path in Path("progress").rglob("*") if path.is_file()) == sorted(others)


def test_newer_format_is_refused():
    os.makedirs("progress/gdask-resume/v3-0123456789ab", 0o700)
    os.chmod("progress", 0o700)
    with pytest.raises(RuntimeError, match="newer format"):
        attempt([Task("a", large)])


def test_planning_is_linear():
    """Counts calls instead of time."""

    def calls_per_task(count):
        nodes = [Task(("a", i), str, i) for i in range(count)] + [Task(("b", i), len, TaskRef(("a", i))) for i in range(count)]
        outputs = [node.key for node in nodes[count:]]
        with running(f"progress{count}") as run:
            for i in range(0, count, 10):
                run.compute(nodes[i : i + 10] + nodes[count + i : count + i + 10], outputs[i : i + 10])

        calls = []
        with running(f"progress{count}", limit=0) as run:
            sys.setprofile(lambda *_: calls.append(None))
            try:
                run.compute(nodes, outputs)
            finally:
                sys.setprofile(None)
        return len(calls) / count

    calls_per_task(10)  # fills caches
    assert calls_per_task(1000) < 1.1 * calls_per_task(100)
