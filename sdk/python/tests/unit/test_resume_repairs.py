"""Repair a project as people do. With or without `reuse`, a resume equals a clean run, and with it, only affected tasks run."""

import copy
import importlib
import linecache
import logging
import os
import pickle
import shutil
import sqlite3
import sys
import textwrap
import time
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from dask._task_spec import Task

from gdask._adapter.graphs import Graph
from gdask._adapter.resuming import Setups
from gdask._resume import shipping
from resuming import running, shipped

DAYS = [1, 2, 3]
HEADER = """
import ctypes, functools, importlib.resources, os, pickle, pkgutil, runpy, shutil, sqlite3, subprocess, sys, warnings
from contextlib import closing
from pathlib import Path
import pandas as pd, pyarrow as pa, pyarrow.parquet as pq

def unseen(path, mode="r"):
    flags = os.O_WRONLY | os.O_CREAT if mode == "w" else os.O_RDONLY
    descriptor = ctypes.CDLL(None).open(os.fsencode(path), flags, 0o600)
    return open(descriptor, mode + "b")
"""


def write(name, content):
    path = Path(name)
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.suffix == ".parquet":
        pq.write_table(pa.table({"n": [content]}), path)
    elif content is None:
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    else:
        path.write_text(textwrap.dedent(str(content)))


def days(pattern):
    return {pattern.format(day): day for day in DAYS}


class Case(NamedTuple):
    source: str  # of the module with step(day)
    files: dict[str, Any]
    repair: dict[str, Any]  # None deletes
    repeated: list[int] = DAYS  # if it is declared


CACHES = {
    "functools": "@functools.cache\ndef rate(): return load()",
    "global": "RATE = None\ndef rate():\n global RATE\n RATE = RATE or load()\n return RATE",
    "dictionary": "SEEN = {}\ndef rate():\n if not SEEN: SEEN['x'] = load()\n return SEEN['x']",
    "default": "def rate(seen=[]):\n seen[:] = seen or [load()]\n return seen[0]",
    "getter": "SEEN = []\ndef seen(): return SEEN\ndef rate():\n found = seen()\n if not found: found.append(load())\n return found[0]",
    "attribute": "class Lazy:\n value = 0\n def get(self):\n  self.value = self.value or load()\n  return self.value\n"
    "LAZY = Lazy()\ndef rate(): return LAZY.get()",
    "setter": "SEEN = {}\ndef put(value): SEEN[0] = value\ndef rate():\n if not SEEN: put(load())\n return SEEN[0]",
    "result of a cache": "@functools.cache\ndef seen(): return {}\ndef rate():\n if not seen(): seen()[0] = load()\n return seen()[0]",
    "closure": "def once(f):\n value = 0\n def get():\n  nonlocal value\n  value = value or f()\n  return value\n return get\n"
    "cached = once(lambda: load())\ndef rate(): return cached()",
}
CACHED_STEP = """
def load(): return int(open("".join(reversed("etar"))).read())
def step(day): return rate() * int(open(f"day{day}.txt").read())
"""

CASES = {
    "file of each day": Case('def step(day): return open(f"raw/{day}.txt").read()', days("raw/{}.txt"), {"raw/2.txt": 20}, [2]),
    "directory constant": Case(
        'RAW = Path("raw")\nLIMITS = {"a": 1}\ndef step(day):\n frame = pd.read_csv(RAW / f"{day}.csv")\n frame["a"] = LIMITS["a"]\n'
        " return list(frame)",
        days("raw/{}.csv"), {"raw/2.csv": 20}, [2],
    ),
    "late file": Case('def step(day): return os.path.exists(f"day{day}.txt")', {"day1.txt": 1}, {"day2.txt": ""}, [2]),
    "late directory": Case('def step(day): return Path(f"day{day}").is_dir()', {"day1/a": 1}, {"day2/a": 1, "day1/b": 1}, [2]),
    "size": Case('def step(day): return Path(f"day{day}.txt").stat().st_size', days("day{}.txt"), {"day2.txt": 20}, [2]),
    "compiled reader": Case(
        'def step(day): return pd.read_parquet(f"day{day}.parquet").n[0]', days("day{}.parquet"), {"day2.parquet": 20}, [2]
    ),
    "compiled reader of a directory": Case(
        'def step(day): return pd.read_parquet(f"day{day}").n.sum()', days("day{}/a.parquet"), {"day2/b.parquet": 20}, [2]
    ),
    "compiled writer": Case(
        'def step(day):\n os.makedirs("out", exist_ok=True)\n pq.write_table(pa.table({"n": [day]}), f"out/{day}.parquet")',
        {}, {"out": None},
    ),
    "unseen reader": Case('def step(day): return unseen(f"raw/{day}.txt").read()', days("raw/{}.txt"), {"raw/2.txt": 20}),
    "unseen reader, with format": Case(
        'def step(day): return unseen("raw/%02d.txt" % day).read()', days("raw/0{}.txt"), {"raw/02.txt": 20}
    ),
    "unseen reader beside the module": Case(
        'def step(day): return unseen(str(Path(__file__).parent / "raw" / f"{day}.txt")).read()',
        days("shop/raw/{}.txt"), {"shop/raw/2.txt": 20},
    ),
    "unseen reader and seen writer": Case(
        'def step(day): Path("data", f"{day}.out").write_bytes(unseen(os.path.join("data", str(day))).read())',
        days("data/{}"), {"data/2.out": None}, [2],
    ),
    "unseen writer": Case(
        'def step(day):\n with unseen(f"out/{day}.txt", "w") as file: file.write(b"x")',
        {"out/keep": 0}, dict.fromkeys(days("out/{}.txt")),
    ),
    "program": Case('def step(day): return os.popen(f"cat day{day}").read()', days("day{}"), {"day2": 20}, [2]),
    "module of a program": Case(
        'def step(day): return subprocess.check_output([sys.executable, "-BS", "-m", "tool"])',
        {"tool.py": "print(1)"}, {"tool.py": "print(20)"},
    ),
    "path that is derived from another": Case(
        'def step(day): return unseen(str(Path("raw/1.json").with_suffix(".x" + "yz"[day - day]))).read()',
        {"raw/1.json": 1, "raw/1.xy": 1}, {"raw/1.xy": 20},
    ),
    "path without its extension": Case(
        'STEM = "raw/1"\ndef step(day): return unseen(".".join([STEM, "xy"])).read()', {"raw/1.xy": 1}, {"raw/1.xy": 20}
    ),
    "directory that each task empties": Case(
        'def step(day):\n shutil.rmtree(out := f"out{day}", ignore_errors=True)\n os.makedirs(out)\n Path(out, "a").touch()',
        {"out1/old": 1}, {"out2/stray": 1}, [2],
    ),
    "directory that a task deletes": Case(
        'def step(day): shutil.rmtree(f"out{day}", ignore_errors=True)', {"out1/old": 1}, {"out1/stray": 1}, [1]
    ),
    "manifest": Case(
        'def step(day): return open("data/_meta").read(), pq.read_table("data")["n"].to_pylist()',
        {"data/_meta": 1, "data/a.parquet": 1}, {"data/a.parquet": 20},
    ),
    "tilde": Case('def step(day): return unseen(os.environ["HOME"] + "~/a.txt"[1:]).read()', {"home/a.txt": 1}, {"home/a.txt": 20}),
    "resource": Case('def step(day): return importlib.resources.read_text("shop", "rate")', {"shop/rate": 1}, {"shop/rate": 20}),
    "package data": Case('def step(day): return pkgutil.get_data("shop", "rate")', {"shop/rate": 1}, {"shop/rate": 20}),
    "settings in Python": Case('def step(day): return runpy.run_path("conf.py")["N"]', {"conf.py": "N = 1"}, {"conf.py": "N = 20"}),
    "file that an import reads": Case(
        "def step(day):\n import shop.rates\n return shop.rates.RATE",
        {"shop/rates.py": 'RATE = open("".join(reversed("etar"))).read()', "rate": 1}, {"rate": 20},
    ),
    "class of a pickle": Case(
        'def step(day): return pickle.loads(b"cshop.model\\nModel\\n.")().predict()',
        {"shop/model.py": "class Model:\n def predict(self): return 1"}, {"shop/model.py": "class Model:\n def predict(self): return 20"},
    ),
    "patched method": Case(
        "import shop.patch\ndef step(day): return pd.Series([day]).gdask_price()",
        {"shop/patch.py": "import pandas\npandas.Series.gdask_price = lambda self: 1"},
        {"shop/patch.py": "import pandas\npandas.Series.gdask_price = lambda self: 20"},
    ),
    "other function of the module": Case(
        'import shop.rules\ndef step(day):\n warnings.warn("old", stacklevel=1)\n return shop.rules.price()',
        {"shop/rules.py": "def price(): return 1"}, {"shop/rules.py": "def price(): return 1\ndef other(): pass"}, [],
    ),
    **{f"cache: {name}": Case(source + CACHED_STEP, {"rate": 1, **days("day{}.txt")}, {"rate": 20}) for name, source in CACHES.items()},
    **{
        f"own file beside a cache: {name}": Case(CACHES[name] + CACHED_STEP, {"rate": 1, **days("day{}.txt")}, {"day1.txt": 10}, [1])
        for name in ("functools", "global", "attribute")
    },
    "earlier and later file of a task with a counter": Case(
        'COUNTS = {}\ndef step(day):\n COUNTS[day] = 1\n return open(f"day{day}.txt").read()', days("day{}.txt"), {"day2.txt": 20}, [2, 3]
    ),
    "cache that reads in another thread": Case(
        "from concurrent.futures import ThreadPoolExecutor\n@functools.cache\ndef rate():\n"
        " with ThreadPoolExecutor() as pool: return pool.submit(load).result()" + CACHED_STEP,
        {"rate": 1, **days("day{}.txt")}, {"rate": 20},
    ),
    "long list of paths": Case(
        'PATHS = [f"raw/{n}.txt" for n in range(150)]\ndef step(day): return unseen(PATHS[day]).read()',
        days("raw/{}.txt"), {"raw/2.txt": 20},
    ),
    "directory that has the progress": Case(
        'def step(day): return unseen(os.path.join(os.path.expanduser("."), "tuni"[::-1])).read()', {"inut": 1}, {"inut": 20}
    ),
    "cached directory": Case(
        '@functools.cache\ndef rates(): return pd.read_parquet("SETAR".lower()[::-1])\ndef step(day): return rates().n.sum()',
        {"rates/a.parquet": 1}, {"rates/b.parquet": 20},
    ),
    "objects of one task": Case(
        "import collections, dataclasses\nPair = collections.namedtuple('Pair', 'a')\n@dataclasses.dataclass\nclass Parser:\n day: int\n"
        ' def parse(self, name):\n  self.text = open(name).read()\n  return self.text\n'
        'def step(day): return Pair(Parser(day).parse(f"day{day}.txt")).a',
        days("day{}.txt"), {"day1.txt": 10}, [1],
    ),
    "module that a task imports": Case(
        "def step(day):\n import shop_reader\n return shop_reader.read(day)",
        {"shop_reader.py": 'def read(day): return open(f"raw/{day}.txt").read()', **days("raw/{}.txt")}, {"raw/3.txt": 30}, [3],
    ),
    "module with an unseen reader": Case(
        "def step(day):\n import shop_reader\n return shop_reader.read(day)",
        {"shop_reader.py": 'import pyarrow\ndef read(day): return pyarrow.OSFile(f"raw/{day}.txt").read()', **days("raw/{}.txt")},
        {"raw/3.txt": 30},
    ),
}  # fmt: skip
if sys.version_info >= (3, 15):
    CASES["lazy import"] = Case(
        "lazy import shop.rules\ndef step(day): return shop.rules.price()",
        {"shop/rules.py": "def price(): return 1"}, {"shop/rules.py": "def price(): return 20"},
    )  # fmt: skip


@pytest.fixture(autouse=True)
def in_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    yield
    forget_project()


def forget_project():
    for name in [name for name in sys.modules if name.startswith("shop")]:
        del sys.modules[name]
    importlib.invalidate_caches()
    linecache.clearcache()


def load(source=None):
    """Import the project as a new process would."""
    if source:
        write("shop/__init__.py", "")
        write("shop/steps.py", HEADER + source)
    forget_project()
    return importlib.import_module("shop.steps").step


def attempt(declares=True, days=DAYS, separately=False, **options):
    """Run a block that fails at its end, and return its values and the days that it has computed."""
    step = load()
    with running(Path("progress").absolute(), reuse=[step] * declares, **options) as run:
        nodes = [Task(day, step, day) for day in days]
        groups = [[day] for day in days] if separately else [days]
        run.values = [value for group in groups for value in run.compute(nodes, group, order=str)]
    return getattr(run, "values", None), run.computed


def wait_for_new_timestamps():
    """The clock of a file system is coarse."""
    probe = Path("../clock")
    probe.touch()
    start = probe.stat().st_ctime_ns
    while probe.stat().st_ctime_ns == start:
        time.sleep(0.001)
        probe.touch()


def outputs():
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file() and "progress" not in path.parts}


@pytest.mark.filterwarnings("ignore:old")
@pytest.mark.parametrize("declares", [False, True])
@pytest.mark.parametrize("name", CASES)
def test_resume_equals_clean_run(name, declares):
    case = CASES[name]
    for file, content in case.files.items():
        write(file, content)
    load(case.source)
    attempt(declares)
    if name != "unseen writer":  # its outputs may be its inputs
        assert attempt(declares)[1] == ([] if declares else DAYS)

    wait_for_new_timestamps()
    for file, content in case.repair.items():
        write(file, content)
    values, computed = attempt(declares)
    resumed = outputs()

    assert (values, resumed) == (list(map(load(), DAYS)), outputs())
    assert computed == (case.repeated if declares else DAYS)


def test_input_that_a_task_has_moved_counts_when_it_returns():
    load('def step(day):\n text = open(name := f"day{day}.txt").read()\n os.replace(name, f"done{day}.txt")\n return text')
    write("day1.txt", 1)
    assert [attempt(days=[1]) for _ in range(2)] == [(["1"], [1]), (["1"], [])]
    write("day1.txt", 20)
    assert attempt(days=[1]) == (["20"], [1])


def test_log_that_stays_open_may_grow():
    load("""
import logging
def step(day):
    if not (log := logging.getLogger("shop")).handlers:
        log.addHandler(logging.FileHandler("job.log"))
    log.error(day)
""")
    try:
        attempt(separately=True)
        assert attempt(separately=True)[1] == []
    finally:
        logging.getLogger("shop").handlers.pop().close()


def test_wrapped_functions_can_be_pickled_and_inspected():
    expanduser = os.path.expanduser
    load("def step(day): pass")
    attempt()
    functions = [os.stat, os.access, expanduser]
    assert pickle.loads(pickle.dumps(functions)) == copy.deepcopy(functions) == functions
    assert os.stat in os.supports_follow_symlinks


def test_cache_from_an_earlier_run_counts_on_the_same_worker():
    write("rate", 1)
    for day in DAYS:
        write(f"day{day}.txt", day)
    step = load(CACHES["functools"] + CACHED_STEP)
    for day in 1, 2:
        with running(Path(f"progress{day}").absolute(), reuse=[step], same_worker=day == 2) as run:
            run.compute([Task(day, step, day)], [day])
        write("rate", 20)

    os.rename("progress2", "progress")
    assert attempt(days=[2]) == ([40], [2])


def test_file_that_a_setup_function_names_counts(monkeypatch):
    monkeypatch.setattr("resuming.Client._gdask.submissions.setups", setups := Setups())
    setups.add(lambda: open("rate.txt"), ["model.bin"])
    load("def step(day): pass")
    write("rate.txt", 1)
    write("model.bin", 1)
    attempt()
    for name in "rate.txt", "model.bin":
        assert attempt()[1] == []
        write(name, 20)
        assert attempt()[1] == DAYS


def test_file_that_a_killed_peer_was_writing_is_no_input():
    write("data/in", 1)
    load('def step(day):\n unseen("data/in")\n Path("data", str(day)).touch()\n assert day < 3 or os.getenv("FIXED")\n return "data"')
    with pytest.raises(AssertionError):
        attempt()
    assert attempt(days=[1, 2])[1] == []


def test_output_of_an_earlier_computation_is_an_input():
    write("data/in", 1)
    load('def step(day): return unseen(os.path.join("data", "MADE".lower())).read()')
    for text in "old", "newer":
        step = load()
        with running(Path("progress").absolute(), reuse=[step, write]) as run:
            run.compute([Task(0, write, "data/made", text)], [0])
            assert run.compute([Task(1, step, 1)], [1]) == [text.encode()]


@pytest.mark.parametrize("tick", [-(10**18), 10**18], ids=["cached", "walked"])
def test_file_that_appears_during_a_computation_outdates_its_listing(tick, monkeypatch):
    monkeypatch.setattr(shipped(shipping._module()), "CLOCK_TICK", tick)
    write("data/in", 1)
    load('def step(day): return day == 2 and unseen(os.path.join("data", "LATE".lower()), "w").close()')
    wait_for_new_timestamps()
    attempt()
    write("data/late", None)
    assert attempt()[1] == DAYS


def test_task_that_ran_twice_depends_on_both_workers_caches():
    write("rate", 1)
    write("day1.txt", 1)
    step = load(CACHES["functools"] + CACHED_STEP)
    with running(Path("progress").absolute(), reuse=[step]) as run:
        spec = run.job.rewrite(run.client, Graph({1: Task(1, step, 1)}), [1]).specs[1]
        step(1)  # fills the cache
        module = shipped(shipping._module())
        module.keep(("read", os.path.abspath("rate"), None))  # an earlier state of the file
        shipped(spec)({})

        module._kept.clear()  # as on another worker
        module.shared_files.cache_clear()
        shipped(spec)({})
    assert attempt(days=[1])[1] == [1]


def test_directory_with_too_many_files_is_never_reused(monkeypatch, capsys):
    monkeypatch.setattr(shipped(shipping._module()), "MAX_LISTING", 2)
    for day in DAYS:
        write(f"raw/{day}.parquet", day)
    load('def step(day): return len(pd.read_parquet("raw"))')
    attempt()
    assert attempt()[1] == DAYS
    assert "cannot be checked: raw (it has over 20,000 files)" in capsys.readouterr().err


def test_file_of_the_sent_code_counts_by_its_environment(tmp_path, monkeypatch):
    write("sent/rate", 1)
    load('def step(day): return open("SENT/RATE".lower()).read() if day == 1 else ""')
    monkeypatch.setenv("GDASK_PYTHON_WORKER_CODE", str(tmp_path / "sent"))
    computed = []
    for environment in "aab":
        monkeypatch.setenv("GDASK_PYTHON_WORKER_ENVIRONMENT", environment)
        monkeypatch.setattr("resuming.Client._gdask.code.environment", environment)
        computed.append(attempt()[1])
    assert computed == [DAYS, [], [1]]


INSERT = """
def step(day):
    database = sqlite3.connect("shop.db")
    with database:
        database.execute("insert into sales values (?)", [open(f"day{day}.txt").read()])
    database.close()
"""


def execute(statement):
    with closing(sqlite3.connect("shop.db")) as database, database:
        return [int(row[0]) for row in database.execute(statement)]


@pytest.fixture
def sales():
    execute("create table sales (amount)")
    for day in DAYS:
        write(f"day{day}.txt", day)
    load(INSERT)


@pytest.mark.parametrize("declares", [False, True])
@pytest.mark.parametrize("separately", [False, True])
def test_emptied_table_is_loaded_again(declares, separately, sales):
    attempt(declares, [1, 2], separately)
    wait_for_new_timestamps()
    execute("delete from sales")
    attempt(declares, DAYS, separately)
    assert execute("select * from sales") == DAYS


@pytest.mark.parametrize("separately", [False, True])
def test_declared_inserts_are_not_repeated(separately, sales):
    for count in 2, 3, 3:
        wait_for_new_timestamps()
        attempt(days=DAYS[:count], separately=separately)
    assert execute("select * from sales") == DAYS


def test_updates_before_a_deletion_do_not_stand(sales):
    attempt(days=[1])
    wait_for_new_timestamps()
    execute("delete from sales")
    wait_for_new_timestamps()
    attempt(days=[2])
    assert attempt(days=[1, 2])[1] == [1]


def test_updates_of_a_computation_are_repeated_together(sales):
    attempt()
    write("day1.txt", 10)
    assert attempt()[1] == DAYS


def test_update_by_another_function_counts_as_a_change(sales):
    step = load()
    with running(Path("progress").absolute(), reuse=[step]) as run:
        run.compute([Task(1, step, 1)], [1])
        wait_for_new_timestamps()
        run.compute([Task(2, execute, "delete from sales")], [2])
    assert attempt(days=[1])[1] == [1]


def test_change_in_a_write_ahead_log_is_noticed(sales):
    load('def step(day):\n with closing(sqlite3.connect("shop.db")) as db: return db.execute("select count(*) from sales").fetchone()[0]')
    with closing(sqlite3.connect("shop.db", isolation_level=None)) as database:
        database.executescript("pragma journal_mode = wal; insert into sales values (1)")
        attempt(days=[1])
        database.execute("insert into sales values (2)")
        assert attempt(days=[1]) == ([2], [1])
