"""A task on a program's own cluster runs the modules and settings that the program has."""

import subprocess
import sys
import textwrap

import pytest

from conftest import TEST

PRICING = """
import argparse, collections, dataclasses, functools, os, threading, time
RATE = 2
args = argparse.Namespace(rate=1)
RATES = {"eu": 2}
connection = None
_model = None

def price(x):
    return x * RATE

def regional(x):
    return x * RATES["eu"]

def slow_price(x):
    before = RATE
    time.sleep(0.2)
    return x * before * (before == RATE)

def model():
    global _model
    _model = _model or os.getpid()
    return _model

class Config:
    def __init__(self, rate):
        self.rate = rate

config = Config(1)
submitted = 0
currency, margin = "usd", 0

REGIONS = {"eu.west": [Config(1)]}

def in_region():
    return REGIONS["eu.west"][0].rate

@dataclasses.dataclass(frozen=True)
class Plan:
    steps: list

plan = Plan([])

def steps():
    return plan.steps

POOLS = {"main": []}

def borrow():
    pool = POOLS["main"]
    pool.append(pool.pop() if pool else threading.Lock())
    return len(pool)

def configured():
    return config.rate

def optional():
    return args.rate, globals().get("BONUS")

def query():
    return connection is not None

def margin_in(wanted):
    global currency, margin
    if currency != wanted:
        currency, margin = wanted, 7
    return margin

owner = None
locks = collections.defaultdict(threading.Lock)

def start_process():
    global owner
    owner = os.getpid()

def is_own():
    with locks["a"]:
        return owner == os.getpid()

def nested_price(x):
    import gdask
    time.sleep(0.3)  # so that the next task takes the other thread
    with gdask.worker_client() as client:
        return client.submit(price, x, pure=False).result()

def scale(x, factor=1):
    return x * factor

def scaled(x):
    return scale(x)

@functools.cache
def table():
    return [price(x) for x in range(3)]

@functools.lru_cache(maxsize=1)
def weights():
    return time.monotonic_ns()

class Tariff:
    @staticmethod
    @functools.cache
    def base():
        return price(100)

def quote():
    return table()[1], Tariff.base(), weights()

def fee():
    import fees
    return fees.FEE
"""

PREAMBLE = """
import importlib, os, pathlib, threading, warnings
import dask, dask.bag as db, gdask, pricing, pytest
warnings.simplefilter("error", UserWarning)

def edit(file, old, new):
    path = pathlib.Path(file)
    path.write_text(path.read_text().replace(old, new))

def new_client(**options):
    return gdask.Client(n_workers=1, threads_per_worker=2, host="127.0.0.1", dashboard_address=None, **options)

def call(function, *args):
    return gdask.get_client().submit(function, *args, pure=False).result()
"""


@pytest.fixture(params=["script", "prompt"])
def run(tmp_path, request):
    """Return a function that runs a program. Workers import a script as they start, but not what was typed."""
    (tmp_path / "pricing.py").write_text(PRICING)
    (tmp_path / "fees.py").write_text("FEE = 1\n")

    def run(body):
        source = f"{PREAMBLE}\nif __name__ == '__main__':\n{textwrap.indent(textwrap.dedent(body), '    ')}"
        (tmp_path / "main.py").write_text(source)
        command = [sys.executable, "main.py"] if request.param == "script" else [sys.executable, "-c", source]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TEST, check=False)
        assert done.returncode == 0 and "Warning" not in done.stderr, done.stderr

    return run


def test_reloaded_module_is_followed(run):
    run("""
        with new_client() as client:
            old = client.submit(pricing.price, 10)
            kept = db.from_sequence([1]).map(pricing.price).persist()
            assert (old.result(), kept.compute()) == (20, [2])

            for before, rate in (2, 300), (300, 7):
                edit("pricing.py", f"RATE = {before}", f"RATE = {rate}")
                importlib.reload(pricing)
                assert client.submit(pricing.price, 10).result() == 10 * rate
                assert db.from_sequence([1]).map(pricing.price).persist().compute() == [rate]
            assert (old.result(), kept.compute()) == (20, [2])
            assert call(lambda: pricing.__file__) == pricing.__file__
    """)


def test_edit_that_is_not_loaded_has_no_effect(run):
    run("""
        with new_client() as client:
            edit("pricing.py", "RATE = 2", "RATE = 300")
            assert call(pricing.price, 10) == 20
            client.restart()
            assert call(pricing.price, 10) == 20
    """)


def test_module_that_only_tasks_import_is_followed(run):
    run("""
        with new_client() as client:
            assert call(pricing.fee) == 1
            edit("fees.py", "1", "25")
            assert call(pricing.fee) == 25
    """)


def test_comments_and_caches_keep_the_workers(run):
    run("""
        with new_client() as client:
            loaded = call(pricing.model)
            edit("pricing.py", "RATE = 2", "# in percent\\nRATE = 2  # for now")
            importlib.reload(pricing)
            assert pricing.model() != loaded == call(pricing.model) == call(os.getpid)
    """)


def test_assignments_reach_only_later_tasks(run):
    run("""
        with new_client() as client:
            process = call(os.getpid)
            futures = []
            for pricing.RATE in 2, 5, 6, 2:
                futures.append(client.submit(pricing.slow_price, 10))
            assert client.gather(futures) == [20, 50, 60, 20]

            pricing.RATES["eu"] = 9
            assert call(pricing.regional, 10) == 90
            assert call(lambda: gdask.get_client().submit(pricing.regional, 1).result()) == 9
            assert call(os.getpid) == process
    """)


def test_assigned_functions_that_share_their_bytecode(run):
    run("""
        def times(factor):
            return lambda x: x * factor

        with new_client() as client:
            for pricing.scale in (lambda x: x * 2.5), (lambda x: x * 3.5), times(4), times(5):
                assert call(pricing.scaled, 2) == pricing.scaled(2)
    """)


def test_defaults_that_are_changed_in_place_are_refused(run):
    run("""
        with new_client() as client:
            pricing.scale.__defaults__ = (3,)
            with pytest.raises(RuntimeError, match="assigned pricing.scale.* changed in place"):
                call(pricing.scaled, 2)
    """)


def test_value_at_the_address_of_an_earlier_one(run):
    run("""
        import decimal

        with new_client() as client:
            futures = []
            for i in range(10):
                pricing.RATE = pricing.scale = None
                pricing.RATE = decimal.Decimal(i)
                futures.append(client.submit(pricing.price, 1))
            for i in range(10):
                pricing.scale = None
                pricing.scale = lambda x, i=[i]: i[0]
                futures.append(client.submit(pricing.scaled, 1))
            assert client.gather(futures) == 2 * list(range(10))
    """)


def test_assignment_clears_only_the_caches_that_depend_on_it(run):
    run("""
        with new_client() as client:
            loaded = call(pricing.quote)[2]
            for pricing.RATE in 5, 7, 2:
                pricing.table.cache_clear()
                assert call(pricing.quote) == (pricing.RATE, 100 * pricing.RATE, loaded)
    """)


def test_assignment_keeps_the_caches_that_the_program_keeps(run):
    run("""
        with new_client() as client:
            before = call(pricing.quote)
            pricing.RATE = 5  # without cache_clear
            assert call(pricing.quote) == before
    """)


def test_change_inside_a_large_value_is_sent(run):
    run("""
        pathlib.Path("tables.py").write_text("RATES = dict.fromkeys(range(100_000), 0)\\ndef rate(key): return RATES[key]")
        import tables

        with new_client() as client:
            futures = []
            for tables.RATES[77] in range(20):
                futures.append(client.submit(tables.rate, 77))
            assert client.gather(futures) == list(range(20))

            client.gather([client.submit(abs, i) for i in range(100)])
            tables.RATES[78] = 5
            assert call(tables.rate, 78) == 5
    """)


def test_large_project(run):
    run("""
        pathlib.Path("texts.py").write_text(f"def size(): return len('{'x' * 3_000_000}')")
        import texts

        with new_client():
            assert call(texts.size) == 3_000_000
    """)


def test_assignment_that_cannot_be_sent_fails_tasks_that_read_it(run):
    run("""
        with new_client() as client:
            pricing.connection = threading.Lock()
            assert call(pricing.price, 1) == 2
            with pytest.raises(RuntimeError, match="has assigned pricing.connection"):
                call(pricing.query)
            assert call(abs, -1) == 1

            client.run(lambda: setattr(pricing, "connection", threading.Lock()))
            assert call(pricing.query)
    """)


@pytest.mark.parametrize(
    "name, value, task",
    [
        ("RATES", "collections.OrderedDict(eu=threading.Lock())", "regional, 1"),
        ("locks", "collections.defaultdict(threading.Lock, a=threading.Lock())", "is_own"),
        ("POOLS", "{'main': [threading.Lock(), threading.Lock()]}", "borrow"),
    ],
)
def test_assigned_container_that_cannot_be_sent_is_not_taken_for_state(run, name, value, task):
    run(f"""
        import collections
        with new_client() as client:
            pricing.{name} = {value}
            with pytest.raises(RuntimeError, match="has assigned pricing.{name}"):
                call(pricing.{task})
    """)


def test_replaced_object_and_its_attributes(run):
    run("""
        with new_client() as client:
            for statement in "config.rate = 2", "config = Config(3)", "config.rate = 4", "config = Config(1)":
                exec(statement, vars(pricing))
                assert call(pricing.configured) == pricing.config.rate
    """)


def test_object_inside_a_container(run):
    run("""
        with new_client() as client:
            for pricing.REGIONS["eu.west"][0].rate in 2, 3, 1:
                assert call(pricing.in_region) == pricing.in_region()
    """)


def test_list_in_a_frozen_dataclass(run):
    run("""
        with new_client() as client:
            pricing.plan.steps.append("tax")
            assert call(pricing.steps) == ["tax"]
    """)


def test_pool_of_connections_stays_in_its_process(run):
    run("""
        with new_client() as client:
            assert pricing.borrow() == call(pricing.borrow) == 1
    """)


def test_namespace_and_new_global(run):
    run("""
        with new_client() as client:
            assert call(pricing.optional) == (1, None)
            pricing.args.rate = 2
            assert call(pricing.optional) == (2, None)
            pricing.BONUS = 4
            assert call(pricing.optional) == (2, 4)
    """)


def test_state_stays_in_its_process(run):
    run("""
        with new_client() as client:
            assert pricing.margin_in("eur") == call(pricing.margin_in, "eur") == 7
            key = client.submit(pricing.price, 1).key
            pricing.submitted += 1
            assert client.submit(pricing.price, 1).key == key
    """)


def test_what_a_plugin_sets_up_stays_in_its_process(run):
    run("""
        with new_client() as client:
            pricing.start_process()
            client.register_worker_callbacks(pricing.start_process)
            assert pricing.is_own() and call(pricing.is_own)
    """)


def skip_without_source(request):
    if request.node.callspec.id == "prompt" and sys.version_info < (3, 13):
        pytest.skip("this Python keeps no source for -c")


def test_later_assignment_on_the_workers_replaces_the_programs(run, request):
    skip_without_source(request)
    run("""
        class Setup(gdask.WorkerPlugin):
            def setup(self, worker):
                pricing.RATE = 7

        with new_client() as client:
            pricing.RATE = pricing.RATES["eu"] = pricing.config.rate = 5
            client.register_plugin(Setup())
            assert (call(pricing.price, 1), call(pricing.regional, 1)) == (7, 5)
            client.run(lambda: pricing.RATES.update(eu=8))
            assert (call(pricing.regional, 1), call(pricing.configured)) == (8, 5)
            client.run(lambda name: setattr(pricing.config, name, 9), "rate")
            assert call(pricing.configured) == 9

            pricing.RATE = 3
            assert call(pricing.price, 1) == 3
            client.run(lambda: setattr(pricing, "RATE", 3))
            assert call(pricing.price, 1) == 3
            pricing.RATE = 5
            assert call(pricing.price, 1) == 5
    """)


def test_setup_replaces_an_assignment_that_no_task_has_applied(run, request):
    skip_without_source(request)
    run("""
        def setup(name):
            pricing.RATES.update(eu=8)
            setattr(pricing.config, name, 9)

        with new_client() as client:
            for rate in 3, 4, 5:  # the later rounds have no new code, which would renew the description by itself
                pricing.RATES["eu"] = pricing.config.rate = rate
                assert call(abs, -1) == 1
                client.run(setup, "rate")
                assert (call(pricing.regional, 1), call(pricing.configured)) == (8, 9)
    """)


def test_workers_own_value_is_not_pickled_for_tasks(run, request):
    skip_without_source(request)
    run("""
        def connect():
            class Connection:
                def __reduce__(self):
                    pathlib.Path("pickled").touch()
                    return object, ()
            pricing.connection = Connection()

        with new_client() as client:
            pricing.connection = "the program's"
            client.run(connect)
            assert call(pricing.query) and not os.path.exists("pickled")
    """)


def test_setup_that_assigns_other_objects_keeps_the_programs_assignment(run):
    run("""
        def warm_up():
            other = pricing.Config(1)
            other.rate = other.RATE = pricing.configured() + pricing.price(1)

        with new_client() as client:
            pricing.RATE = pricing.config.rate = 5
            client.run(warm_up)
            assert (call(pricing.price, 1), call(pricing.configured)) == (5, 5)
    """)


def test_waiting_for_another_value_leaves_threads_to_nested_tasks(run):
    run("""
        with new_client() as client:
            futures = []
            for pricing.RATE in 3, 4, 5, 6:
                futures.append(client.submit(pricing.nested_price, 10))
            assert client.gather(futures) == [30, 40, 50, 60]
    """)


def test_waiting_for_another_value_has_a_deadline(run):
    run("""
        def shorten():
            from gdask_tasks import programmodules
            programmodules.SETTING_PATIENCE, programmodules.SETTING_DEADLINE = 0.05, 0.3
            warnings.filterwarnings("ignore", "tasks take turns")

        def endless(started, stop):
            started.set()
            stop.wait()
            return pricing.price(1)

        warnings.filterwarnings("ignore", "tasks take turns")
        with new_client() as client:
            client.run(shorten)
            started, stop = gdask.Event(), gdask.Event()
            first = client.submit(endless, started, stop)
            started.wait()
            pricing.RATE = 5
            with pytest.raises(RuntimeError, match="task endless-.* needs another value of pricing.RATE.* 0.3 seconds"):
                call(pricing.price, 10)
            stop.set()
            assert (first.result(), call(pricing.price, 10)) == (2, 50)
    """)


def test_function_in_an_input_gets_the_assignment(run):
    run("""
        with new_client() as client:
            pricing.RATE = 5
            functions = client.scatter([{"price": pricing.price}])[0]
            assert call(lambda found: next(iter(found.values()))(1), functions) == 5
    """)


def test_uploaded_file_takes_precedence(run):
    run("""
        with new_client() as client:
            edit("pricing.py", "RATE = 2", "RATE = 300")
            client.upload_file("pricing.py")
            assert call(pricing.price, 10) == 3000
    """)


def test_setting_allows_differences(run):
    run("""
        with dask.config.set({"gdask.client.allow-code-differences": True}), new_client() as client:
            pricing.RATE = 5
            assert call(pricing.price, 10) == 20
    """)
