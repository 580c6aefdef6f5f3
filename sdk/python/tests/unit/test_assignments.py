"""Tests of which changes to a module's globals count as assignments that workers lack."""

import importlib
import sys
import types

import pytest

from gdask._code import assignments, loadedcode, taskreach

SOURCE = b'''
import os
RATE: int = 2  # percent
COLUMNS = ["a"]
HOME = os.path.join("a", "b")
MODE = "slow"
if os.sep:
    MODE = "fast"
HELP = """
HOME = "c"
"""
CACHE = {}
MISSING = float("nan")
shared = None
_model = None

def model():
    global _model
    _model = CACHE["model"] = object()

LIMITS = {"eu": {"rows": 1}}
REGISTRY = {"a": 1}
SIZE = 3
NEXT = 1
STARTED = False

UNREAD = 1

def task(self):
    self.RATE = model(), register("a"), count(), start()
    return RATE, COLUMNS, HOME, MODE, HELP, MISSING, shared, LIMITS, SIZE

def register(name):
    REGISTRY[name] = 1

def set_size(size):
    global SIZE
    SIZE = size

def count():
    global NEXT
    NEXT += 1

def start():
    global STARTED
    STARTED = True
'''


@pytest.mark.parametrize(("before", "after", "want"), [
    ("", "", []),
    ("RATE = 300", "", ["RATE"]),
    ("RATE = 300", "RATE = 2", []),
    ("", "COLUMNS = ['b']; HOME = 'c'; model = len", ["COLUMNS", "HOME", "model"]),
    ("model()", "", []),
    ("", "model()", []),
    ("", "shared = 1; UNREAD = 2", ["shared"]),
    ("", "RATE = 2.0", ["RATE"]),
    ("", "COLUMNS.append('b'); LIMITS['eu']['rows'] = 2", ["COLUMNS", "LIMITS"]),
    ("", "REGISTRY['b'] = 2; count(); start()", []),
    ("", "set_size(5)", ["SIZE"]),
])  # fmt: skip
def test_settings_differ_from_state(before, after, want):
    values = {"__name__": "pricing"}
    exec(SOURCE, values)
    exec(before, values)
    watched = assignments.Globals(values, SOURCE)
    exec(after, values)

    uses = taskreach.uses_of(["task"], {"pricing": SOURCE})
    assert [name for name, _ in watched.changed() if watched.is_setting(name, uses)] == want


TABLES = b"""
import collections, numpy as np, pandas as pd
CODES = {f"c{i}": [i, "x"] for i in range(1000)}
WORDS = set(CODES)
COUNTS = collections.Counter(a=1)
WEIGHTS = np.ones((300, 300)).T
HUGE = np.zeros(1 << 23, "i1")
RATES = pd.DataFrame({"rate": [1.0, 2.0], "name": ["a", "b"], "tag": pd.Series([None, ()], dtype=object)})
SHEETS = {"eu": pd.Series([1, 2], dtype="Int64")}
SEEN = pd.Series([0, 0])
LOOP = list(range(300))
LOOP += [LOOP, LOOP]

def task():
    SEEN.iloc[0] = 1
    return CODES, WORDS, COUNTS, WEIGHTS, HUGE, RATES, SHEETS, LOOP
"""


@pytest.mark.parametrize(("statement", "want"), [
    ("task(); RATES.values, RATES.sum(numeric_only=True), RATES.loc[1], RATES.T; kept = list(CODES.items())", []),
    ("CODES['c777'][0] += 0.5", ["CODES"]),
    ("CODES['other'] = CODES.pop('c999')", ["CODES"]),
    ("CODES['c1'].insert(0, CODES['c0'].pop())", ["CODES"]),
    ("WORDS.discard('c5'); WORDS.add('d5'); COUNTS['a'] += 1; LOOP[7] = 0", ["WORDS", "COUNTS", "LOOP"]),
    ("WEIGHTS[123, 45] = 2; HUGE[5000:6000] = 1", ["WEIGHTS", "HUGE"]),
    ("RATES.loc[1, 'rate'] = 3", ["RATES"]),
    ("RATES.loc[1, 'name'] = 'c'", ["RATES"]),
    ("RATES.loc[0, 'tag'] = 1", ["RATES"]),
    ("RATES.columns = ['a', 'b', 'c']", ["RATES"]),
    ("RATES.index = [5, 6]", ["RATES"]),
    ("RATES['rate'] = [2.0, 1.0]", ["RATES"]),
    ("SHEETS['eu'][0] = 7", ["SHEETS"]),
])  # fmt: skip
def test_change_inside_a_large_value_or_table(statement, want):
    values = {"__name__": "tables"}
    exec(TABLES, values)
    watched = assignments.Globals(values, TABLES)
    exec(statement, values)

    uses = taskreach.uses_of(["task"], {"tables": TABLES})
    assert [name for name, _ in watched.changed() if watched.is_setting(name, uses)] == want


FILTERS = """
import collections, dataclasses, enum, functools, logging, types, typing

class Settings:
    threshold = 2
    columns = ["a"]
    _loaded = None

    class Limits:
        rows = 10

    def keep(self, x, strict=False):
        self.threshold = 3

    @classmethod
    def load(cls):
        cls._loaded = object()

class Strict(Settings):
    threshold = 7

class Model:
    def __init__(
        self, rate,
    ):
        self.rate = rate

        self.inner = types.SimpleNamespace(depth=1)
        self.itself = self
        self._scale = 1
        self.calls = 0

    @property
    def scale(self):
        return self._scale

    @scale.setter
    def scale(self, value):
        self._scale = value

    @functools.cached_property
    def weights(self):
        self.calls += 1
        self.last: int = 1
        return [1]

@dataclasses.dataclass(slots=True)
class Options:
    size: int = 1

class Access(enum.Flag):
    READ = 1
    WRITE = 2

class Point(typing.NamedTuple):
    x: int = 0

def keep(x, limit=2, *, strict=False):
    pass

def reset():
    global current
    current = Model(5)

model = Model(1)
current = Model(2)
options = Options()
logger = logging.getLogger("filters")
"""


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Return a function that imports a module, and returns it with a function that lists the assignments to it."""
    monkeypatch.syspath_prepend(tmp_path)
    names = []

    def load(name="filters"):
        file = tmp_path.resolve() / f"{name}.py"
        file.write_text(FILTERS)
        names.append(name)

        def assigned():
            loadedcode.program.check()
            uses = taskreach.uses_of(["Strict", "keep", "load", "model", "weights", "reset", "options", "Access"], {name: FILTERS.encode()})
            found = loadedcode.program.assigned()
            return [f"{name}.{dotted}" for module, values, dotted, _ in found if module == name and values.is_setting(dotted, uses)]

        return importlib.import_module(name), assigned

    yield load
    for name in names:
        del sys.modules[name]


@pytest.mark.parametrize(("statement", "want"), [
    ("Settings.threshold = 7", ["Settings.threshold"]),
    ("Settings.columns = ['b']", ["Settings.columns"]),
    ("Settings.Limits.rows = 1", ["Settings.Limits.rows"]),
    ("Strict.columns = []", ["Strict.columns"]),
    ("del Strict.threshold", ["Strict.threshold"]),
    ("Settings.keep = lambda self, x: True", ["Settings.keep"]),
    ("Model.__init__ = lambda self, rate: None", ["Model.__init__"]),
    ("Settings.keep.__defaults__ = (True,)", ["Settings.keep"]),
    ("keep.__kwdefaults__['strict'] = True", ["keep"]),
    ("model.rate = 2; model.inner.depth = 2", ["model.rate", "model.inner.depth"]),
    ("model.scale = 2", ["model._scale"]),
    ("options.size = 2", ["options.size"]),
    ("model = Model(3)", ["model"]),
    ("del keep", ["keep"]),
    ("Settings.load(); model.weights; reset()", []),
    ("import copy; copy.copy(model); ~Access.READ; Access(3); Settings.__annotations__; logger.setLevel(10)", []),
])  # fmt: skip
def test_assignment_right_after_the_import(load, statement, want):
    module, assigned = load()
    exec(statement, vars(module))
    assert assigned() == [f"filters.{name}" for name in want]
    assert type(module.__spec__) is importlib.machinery.ModuleSpec


def test_reload_is_no_assignment(load):
    module, assigned = load()
    importlib.reload(module)
    assert assigned() == []


@pytest.mark.parametrize("name", ["colorsys", "gdask_demo"])
def test_module_is_watched_whatever_its_name(load, monkeypatch, name):
    monkeypatch.delitem(sys.modules, name, raising=False)
    module, assigned = load(name)
    module.Settings.threshold = 3
    assert assigned() == [f"{name}.Settings.threshold"]


@pytest.mark.parametrize(("statement", "want"), [
    ("", []),
    ("Settings.threshold = 7; Settings.Limits.rows = None", ["Settings.threshold", "Settings.Limits.rows"]),
])  # fmt: skip
def test_class_constant_assigned_before_gdask_was_imported(statement, want):
    values = {"__name__": __name__}
    exec(FILTERS + statement, values)
    assert [name for name, _ in assignments.Globals(values, FILTERS.encode()).changed()] == want


@pytest.mark.parametrize("statement", ["RATE = 3", "del HOME", "COLUMNS[0] = 'b'", "COLUMNS.append('b')", "LIMITS['eu']['rows'] = 2"])
def test_watch_notices_an_assignment(statement):
    values = {}
    exec(SOURCE, values)
    watch = assignments.Watch([assignments.Globals(values, SOURCE)])
    assert not watch.has_changed()
    exec(statement, values)
    assert watch.has_changed()


@pytest.mark.parametrize(("body", "is_sent"), [
    ("return STORE[key]", True),
    ("return cached(STORE, key)", False),
    ("return cached(key=key, cache=STORE)", False),
    ("return through(STORE)", False),
    ("return memoized(key)", False),
    ("store = STORE; store[key] = 1", False),
    ("return cached({}, STORE)", True),
    ("return with_copy(STORE)", True),
    ("part = STORE[key]; part['x'] = 1", True),
    ("return shadows(), STORE", True),
    ("return shadows(), [STORE for STORE in key], lambda STORE: STORE", False),
    ("return [STORE for STORE in STORE]", True),
    ("key.STORE = {}; key.STORE['x'] = 1; return STORE", True),
])  # fmt: skip
def test_container_is_sent_if_tasks_only_read_it(body, is_sent):
    source = f"""
STORE = {{}}
STORE["default"] = 1
def cached(cache, key): return cache.setdefault(key, 1)
def through(mapping): return cached(mapping, 1)
def with_copy(options):
    options = dict(options)
    options["x"] = 1
def shadows():
    STORE = {{}}
    STORE["x"] = 1
    return STORE
def memo(store):
    def wrapper(key): store[key] = 1
    return lambda function: wrapper
@memo(STORE)
def memoized(key): pass
def task(key): {body}
""".encode()
    values = {"__name__": "m"}
    exec(source, values)
    watched = assignments.Globals(values, source)
    values["STORE"]["new"] = 2
    assert [name for name, _ in watched.changed()] == ["STORE"]
    assert watched.is_setting("STORE", taskreach.uses_of(["task"], {"m": source})) == is_sent


def test_registration_by_another_module_is_no_assignment():
    sources = {"m": b"STORE = {}\ndef task(): return STORE", "other": b"import m\nm.add(m.STORE)"}
    sources["m"] += b"\ndef add(store): store['x'] = 1\nadd(STORE)"
    assert taskreach.uses_of(["task"], sources).is_mutated("m", "STORE")
    assert not taskreach.uses_of(["task"], {"m": sources["m"]}).is_mutated("m", "STORE")


@pytest.mark.parametrize(("body", "want"), [
    ("app.scale", ["app.scale"]),
    ("vars(app)", ["app.scale", "app.jobs"]),
    ("app.describe()", ["app.scale", "app.jobs"]),
    ("globals().update(DB=1), DB", ["app.scale", "app.jobs"]),
    ("DB", ["DB"]),
])  # fmt: skip
def test_only_what_tasks_may_read_is_sent(body, want):
    source = f"""
class App:
    def __init__(self): self.scale, self.jobs = 1, []
    def describe(self): return {"vars(self)" if "describe" in body else 1}
app = App()
def task(): return {body}
""".encode()
    values = {"__name__": __name__}
    exec(source, values)
    watched = assignments.Globals(values, source)
    exec("app.scale = 2; app.jobs.append(1); DB = 2", values)

    uses = taskreach.uses_of(["task"], {__name__: source})
    assert {name for name, _ in watched.changed() if watched.is_setting(name, uses)} == set(want)


@pytest.mark.parametrize(("body", "is_sent"), [
    ("order.rate = 0", True), ("Order().reset()", True), ("settings.reset()", False), ("settings.rate = 0", False),
    ("type(order).rate = 0", False),
])  # fmt: skip
def test_assignment_to_another_object_hides_no_setting(body, is_sent):
    source = f"""
class Settings:
    def __init__(self): self.rate = 1
    def {"reset" if "settings" in body else "other"}(self): self.rate = 0
class Order:
    def {"reset" if "Order" in body else "unused"}(self): self.rate = 0
settings = Settings()
def task(order):
    {body}
    return settings.rate
""".encode()
    values = {"__name__": __name__}
    exec(source, values)
    watched = assignments.Globals(values, source)
    exec("settings.rate = 2", values)
    assert watched.is_setting("settings.rate", taskreach.uses_of(["task"], {__name__: source})) == is_sent


def test_watch_notices_an_object_at_the_same_address():
    values = {"scale": lambda: 1}
    watch = assignments.Watch([assignments.Globals(values, b"")])
    values["scale"] = None
    values["scale"] = lambda: 2
    assert watch.has_changed()


def test_watch_notices_a_new_item_in_a_large_container():
    values = {"CODES": dict.fromkeys(range(1000))}
    watch = assignments.Watch([assignments.Globals(values, b"")])
    values["CODES"]["new"] = 1
    assert watch.has_changed()


def test_tasks_reach_what_a_decorator_has_registered():
    source = b"""
HANDLERS = {}
def register(function):
    HANDLERS[function.__name__] = function
@register
def double(x): return x * FACTOR
def other(): return UNREAD
def task(name): return HANDLERS[name](1)
"""
    uses = taskreach.uses_of(["task"], {"m": source})
    assert uses.may_read("m", "FACTOR") and not uses.may_read("m", "UNREAD") and "HANDLERS" in uses.mutates


@pytest.mark.parametrize(("body", "modules"), [
    ("getattr(c, name)", {"app.conf"}), ("eval(name)", {"m"}), ("getattr(name, name), c.OTHER", set()),
])  # fmt: skip
def test_reflection_reaches_only_its_module(body, modules):
    uses = taskreach.uses_of(["task"], {"m": f"import app.conf as c\ndef task(name): return {body}".encode()})
    assert {module for module in ("app.conf", "m", "other") if uses.may_read(module, "RATE")} == modules


@pytest.mark.parametrize(("definition", "read", "statement", "want"), [
    ("D = {'x.y': C()}", "D['x.y'].a", "D['x.y'].a = 3", "D.['x\\x2ey'].a"),
    ("D = [0, (C(),)]", "D[1][0].a", "D[1][0].a = 3", "D.[1].[0].a"),
    ("D = {'d': types.SimpleNamespace(a=1)}", "D['d'].a", "D['d'].a = 3", "D.['d'].a"),
    ("D = {'x': C()}", "[vars(each) for each in D.values()]", "D['x'].b = 3", "D.['x'].b"),
    ("D = ([1], 2)", "D[0][0]", "D[0][0] = 3", "D"),
    ("D = Options(a=1)", "D['a']", "D['a'] = 3", "D"),
    ("D = collections.UserDict(a=1)", "D['a']", "D['a'] = 3", "D.data"),
    ("D = bytearray(1)", "D[0]", "D[0] = 3", "D"),
    ("def D(): pass\nD.a = 1", "D.a", "D.a = 3", "D.a"),
    ("def D(): pass\nD.calls = 0", "D()", "D.calls += 1", None),
    ("D = Options(a=1)", "D.get('b')", "D['b'] = 3", "D"),
    ("class Names(dict):\n    def __setattr__(self, k, v): self[k] = v\nD = Names(a=1)", "D['a']", "D.a = 3", "D"),
    ("class S(C):\n    def update(self, k): setattr(self, k, 3)\nD = S()", "D.a, {}.update()", "D.update('a')", "D.a"),
    ("def D(): pass\nD.__wrapped__ = abs\nD.cache = {}", "D.cache", "D.cache[1] = 1", None),
    ("D = None", "D.pi", "import math as D", "D"),
    ("_D = {}\ndef register(name): _D[name] = 3", "_D.get('a')", "register('a')", "_D"),
    ("_D = {}\nmemoize = lambda f: f", "memoize(_D)", "_D['a'] = 3", None),
    ("D = collections.UserDict()", "D.setdefault('a', 1)", "D['a'] = 3", None),
    ("D = {'x': C()}", "D['x'].count()", "D['x'].count()", None),
])  # fmt: skip
def test_change_behind_a_container_or_function(definition, read, statement, want):
    source = f"""
import collections, types
class C:
    def __init__(self): self.a = 1
    def count(self): self.a += 1
class Options(dict): pass
{definition}
def task(): return {read}
""".encode()
    values = {"__name__": __name__}
    exec(source, values)
    watched = assignments.Globals(values, source)
    uses = taskreach.uses_of(["task"], {__name__: source})
    watch = assignments.Watch([watched], uses)
    exec(statement, values)

    assert [name for name, _ in watched.changed() if watched.is_setting(name, uses)] == ([want] if want else [])
    assert watch.has_changed() or not want or "bytearray" in definition or ".b = " in statement


def test_imported_submodule_is_no_assignment():
    values = {"__name__": "os"}
    watched = assignments.Globals(values, b"")
    values.update(path=types.ModuleType("os.path"), backend=types.ModuleType("numpy"))
    assert [name for name, _ in watched.changed()] == ["backend"]


SIGNAL = "class Signal:\n    def __init__(self): self.receivers = []\n    def connect(self, f): self.receivers.append(f)\n"


@pytest.mark.parametrize(("definition", "statement"), [
    (SIGNAL + "HOOKS = Signal()", "HOOKS.connect(abs)"),
    (SIGNAL + "HOOKS = {'pre': Signal()}", "HOOKS['pre'].connect(abs)"),
    ("HOOKS = {'pre': []}\ndef on(kind):\n    hooks = HOOKS.get(kind)\n    hooks.append(abs)", "on('pre')"),
    ("HOOKS = [[]]\ndef first(): return HOOKS[0]\ndef on():\n    hooks = first()\n    hooks.append(abs)", "on()"),
    ("class Hooks(list):\n    def on(self, f): self.append(f)\nHOOKS = Hooks()", "HOOKS.on(abs)"),
    ("HOOKS = []", "HOOKS += [abs]"),
])  # fmt: skip
@pytest.mark.parametrize("is_plugin", [True, False])
def test_what_an_import_registers_is_not_sent_too(definition, statement, is_plugin):
    sources = {__name__: f"{definition}\ndef task(): return list(HOOKS), HOOKS.receivers".encode()}
    sources["plugin"] = statement.encode() if is_plugin else b""
    values = {"__name__": __name__}
    exec(sources[__name__], values)
    watched = assignments.Globals(values, sources[__name__])
    exec(statement, values)

    [(name, _)] = watched.changed()
    assert watched.is_setting(name, taskreach.uses_of(["task"], sources)) != is_plugin


@pytest.mark.parametrize(("definition", "body"), [
    ("class Pool(list):\n    def give(self): self.append(1)\nS = Pool()", "S.give()"),
    ("class Memo(collections.UserDict):\n    def __missing__(self, key): self[key] = 1\nS = Memo()", "S[1]"),
    ("class Names(dict):\n    __setattr__ = dict.__setitem__\nS = Names()", "S.calls = 1"),
    ("S = {'a': types.SimpleNamespace(calls=0)}", "S['a'].calls += 1; S['a'].calls"),
    ("S = [types.SimpleNamespace(calls=0)]", "for each in S: each.calls = each.calls + 1"),
    ("class Lazy:\n    def __getattr__(self, name): setattr(self, name, 1)\nS = Lazy()", "S.pid"),
    ("class Lazy:\n    def load(self): object.__setattr__(self, 'db', 1)\nS = Lazy()", "S.load(), S.db"),
    ("S = [0]\ndef fill(**options): options['out'][0] = 1", "fill(out=S)"),
])  # fmt: skip
def test_what_a_local_call_of_the_task_changes_is_state(definition, body):
    source = f"import collections, types\n{definition}\ndef task():\n    {body}".encode()
    values = {"__name__": __name__}
    exec(source, values)
    watched = assignments.Globals(values, source)
    values["task"]()

    [(name, _)] = watched.changed()
    assert not watched.is_setting(name, taskreach.uses_of(["task"], {__name__: source}))


def test_attribute_of_an_item_that_tasks_do_not_read():
    source = b"import types\nJOBS = {'a': types.SimpleNamespace(size=1, future=None)}\ndef task(m): return JOBS[m].size"
    values = {"__name__": __name__}
    exec(source, values)
    watched = assignments.Globals(values, source)
    exec("JOBS['a'].size = JOBS['a'].future = 2", values)

    uses = taskreach.uses_of(["task"], {__name__: source, "driver": f"import {__name__} as m".encode()})
    assert [name for name, _ in watched.changed() if watched.is_setting(name, uses)] == ["JOBS.['a'].size"]


def test_cache_depends_only_on_what_it_reads():
    source = b"@functools.cache\ndef model(): return load()\ndef load(): return config.path\ndef task(): return model(), config.limit"
    uses = taskreach.uses_of(["task"], {"m": source})
    assert (uses.caches_of("m", "config.path"), uses.caches_of("m", "config.limit")) == (["model"], [])
