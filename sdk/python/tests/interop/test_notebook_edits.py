"""Tests of edits between the cells of a notebook, in a real IPython kernel."""

import ast
import os
import shutil
import signal
import sys
import time
from typing import NamedTuple

import pytest
from jupyter_client import KernelManager

from conftest import ROOT, START, Process, reserve_port, start_scheduler

BINARY = os.environ.get("GDASK_BIN", str(ROOT / "bin" / "gdask"))

PRICING = """
import functools, os, time
from distributed import Event, WorkerPlugin

RATE = 2

def price(x):
    return x * RATE

def logged(function):
    @functools.wraps(function)
    def wrapper(x):
        return function(x)
    return wrapper

@logged
def fee(x):
    return x + 1

class Model:
    def predict(self, x):
        return x - 1

def after(event, x):
    Event("started").set()
    Event(event).wait()
    return price(x)

def late():
    import helper
    return helper.VALUE

class Currency(WorkerPlugin):
    name = "currency"
    def setup(self, worker):
        os.environ["CURRENCY"] = "EUR"

def currency():
    return os.environ.get("CURRENCY")
"""


class Cell(NamedTuple):
    value: object
    printed: str  # under this cell


class Notebook:
    def __init__(self, directory):
        self.directory = directory
        self.edits = 0
        self.write("pricing.py", PRICING)
        self.write("plots.py", "TITLE = 'a'\n")
        self.write("helper.py", "VALUE = 1\n")

        variables = {"PYTHONPATH": str(ROOT / "sdk" / "python"), "GDASK_BIN": BINARY, "IPYTHONDIR": str(directory / ".ipython")}
        self.kernel = KernelManager(transport="tcp", ip="127.0.0.1")
        self.kernel.kernel_spec.argv[0] = sys.executable
        self.kernel.start_kernel(cwd=directory, env=os.environ | variables)
        self.channel = self.kernel.client()
        self.channel.start_channels()
        self.channel.wait_for_ready(START)

    def write(self, name, text):
        file = self.directory / name
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)

        self.edits += 1
        os.utime(file, (time.time() + self.edits,) * 2)  # Python's bytecode has the time in whole seconds

    def edit(self, old, new, name="pricing.py"):
        text = (self.directory / name).read_text()
        assert old in text
        self.write(name, text.replace(old, new))

    def run(self, code):
        messages = []
        reply = self.channel.execute_interactive(code, timeout=START, output_hook=messages.append)["content"]
        printed = "".join(message["content"]["text"] for message in messages if message["msg_type"] == "stream")
        assert reply["status"] == "ok", "\n".join([printed, *reply["traceback"]])

        values = [message["content"]["data"]["text/plain"] for message in messages if message["msg_type"] == "execute_result"]
        return Cell(ast.literal_eval(values[0]) if values else None, printed)

    def quietly(self, code):
        cell = self.run(code)
        assert "Warning" not in cell.printed
        return cell.value

    def start(self, client, autoreload=True):
        self.run("import gdask, importlib, pricing, plots\ngdask.Client;")
        if autoreload:  # after gdask, so that its hook is registered last
            self.run("%load_ext autoreload\n%autoreload 2")
        self.run(f"client = {client}")

    def close(self):
        try:
            self.run("client.close()\nclient.cluster and client.cluster.close();")
        finally:
            self.channel.stop_channels()
            self.kernel.shutdown_kernel()


@pytest.fixture
def notebook(tmp_path):
    opened = Notebook(tmp_path.resolve())
    yield opened
    opened.close()


def local(workers=1, send=None):
    return f"gdask.Client(n_workers={workers}, threads_per_worker=2, dashboard_address=None, send={send!r})"


ALL = "client.gather([client.submit(f, 10) for f in (pricing.price, pricing.fee, pricing.Model().predict)])"


def test_each_kind_of_edit_reaches_the_next_cell(notebook):
    notebook.start(local(send="code"))
    assert notebook.quietly(f"kept = client.submit(pricing.price, 10)\n{ALL}") == [20, 11, 9]

    for old, new, want in [
        ("RATE = 2", "RATE = 3", [30, 11, 9]),
        ("x + 1", "x + 5", [30, 15, 9]),
        ("x - 1", "x - 7", [30, 15, 3]),
        ("return x * RATE", "return x * RATE * STEP\n\nSTEP = len('ab')", [60, 15, 3]),  # this one is a full reload
    ]:
        notebook.edit(old, new)
        assert notebook.quietly(ALL) == want
    assert notebook.quietly("kept.result()") == 20

    notebook.edit("RATE = 3", "RATE = ")
    assert notebook.run(ALL).value == [60, 15, 3]
    assert notebook.quietly("len(client._gdask.code.sent_snapshots)") == 5


def test_results_plugins_and_running_tasks_survive_an_edit(notebook):
    notebook.write("data/extra.py", "NAME = 'uploaded'")
    notebook.start(local(workers=2, send="code"))
    notebook.run("""
import dask.array as da, dask.dataframe as dd, pandas as pd
client.register_plugin(pricing.Currency())
client.upload_file("data/extra.py")
frame = dd.from_pandas(pd.DataFrame({"x": range(4)}), npartitions=2).map_partitions(pricing.price).persist()
raw = da.ones(4, chunks=2).cumsum(axis=0)
priced = raw.map_blocks(pricing.price)
persisted = priced.persist()
gdask.wait([frame, persisted])
running = client.submit(pricing.after, "go", 10)
gdask.Event("started").wait();""")

    notebook.edit("RATE = 2", "RATE = 10")
    assert notebook.quietly("int(frame.map_partitions(pricing.price).x.sum().compute())") == 120
    assert notebook.quietly("gdask.Event('go').set()\nrunning.result()") == 20
    assert notebook.quietly("list(client.run(lambda: (pricing.RATE, pricing.currency(), __import__('extra').NAME)).values())") == [
        (10, "EUR", "uploaded")] * 2

    # The scheduler still has tasks under the keys of these collections.
    assert notebook.quietly("[float(x.sum().compute()) for x in (persisted, priced, raw.map_blocks(pricing.price))]") == [20, 100, 100]
    assert notebook.quietly("priced.compute().tolist()") == [10, 20, 30, 40]
    assert "persisted before an edit" in notebook.run("priced.persist();").printed

    notebook.edit("RATE = 10", "RATE = 2")
    lost = notebook.run("client.submit(pricing.currency).result()")
    assert lost.value == "EUR" and "register_plugin" in lost.printed


HOLD = """
import os, pathlib, sqlite3, subprocess, sys, time, warnings
from dask.base import tokenize
here = pathlib.Path.cwd()

def hold():
    token = tokenize(1)
    with open(here / ".started", "a") as file:
        file.write("x")
    while not (here / ".finish").exists():
        time.sleep(0.01)
    return token == tokenize(1)

def call(function, *args):
    return client.submit(function, *args, pure=False).result()

pid = call(os.getpid)
held = client.submit(hold, key=("hold-on", 0))
while not (here / ".started").exists():
    time.sleep(0.01)
"""
FINISH = "(here / '.finish').touch()\nheld.result(), (here / '.started').read_text()"


def test_run_reaches_all_workers_or_names_the_others(notebook):
    titles = "list(client.run(lambda: __import__('plots').TITLE).values())"
    notebook.start(local(workers=2, send="code"))
    assert notebook.quietly("len(client.run(abs, 1))") == 2

    notebook.run(HOLD)
    notebook.edit("'a'", "'b'", "plots.py")
    assert notebook.quietly(titles) == ["b", "b"]

    # Both workers have imported the module now, so they need a restart, which the task holds up.
    notebook.edit("'b'", "'c'", "plots.py")
    cell = notebook.run("reached = client.run(lambda: plots.TITLE)\nclient.submit(abs, 1).result()\n[*reached.values()]")
    assert cell.value == ["c"] and "Client.run skips" in cell.printed and "register_plugin" in cell.printed
    assert notebook.quietly("client.run(abs, 1, workers=list(reached))\nclient.submit(abs, 2).result()") == 2

    assert notebook.run(FINISH).value == (True, "x")
    assert notebook.run(titles).value == ["c", "c"]


@pytest.mark.parametrize("send", ["code", "environment"])
def test_edit_of_an_unused_module_keeps_the_process(notebook, send):
    notebook.write("script.py", "import plots")
    notebook.start(local(send=send))
    notebook.run(HOLD.replace("token = tokenize(1)", "token, file = tokenize(1), 'script.py'"))
    notebook.run("""
client.register_plugin(pricing.Currency())
client.run(lambda: os.environ.update(CURRENCY="set up once"))
connection = client.submit(sqlite3.connect, ":memory:", check_same_thread=False)
model = client.submit(pricing.Model, actor=True).result()
call(lambda: gdask.get_client().id);""")

    notebook.edit("'a'", "'b'", "plots.py")
    assert notebook.run("call(lambda c: c.execute('select 1').fetchone(), connection)").value == (1,)
    notebook.edit("'b'", "'c'", "plots.py")
    assert notebook.run("list(client.run(pricing.currency).values())").value == ["set up once"]

    assert notebook.quietly("""
def nested():
    with gdask.worker_client() as inner:
        return inner.submit(lambda: __import__("plots").TITLE).result()
call(nested)""") == "c"
    assert notebook.quietly("list(client.run(lambda: plots.TITLE).values())") == ["c"]
    assert notebook.quietly("call(os.getpid) == pid, model.predict(10).result()") == (True, 9)
    assert notebook.quietly(FINISH) == (True, "x")

    # A bag's groupby needs the same tokens on all workers of an environment.
    assert notebook.run("token = call(tokenize, 1)\nclient.restart()\ncall(tokenize, 1) == token").value


def test_task_follows_an_unpicklable_input_to_a_kept_process(notebook):
    notebook.start(local(workers=2, send="code"))
    notebook.run(HOLD)
    notebook.run("""
busy = [worker for worker, keys in client.processing().items() if keys]
connection = client.submit(sqlite3.connect, ":memory:", check_same_thread=False, workers=busy)
gdask.wait(connection);""")

    notebook.edit("'a'", "'b'", "plots.py")
    assert notebook.quietly("call(lambda c: (c.execute('select 1').fetchone(), plots.TITLE), connection)") == ((1,), "b")
    assert notebook.quietly(FINISH) == (True, "x")


def test_kept_process_finds_the_new_files_everywhere(notebook):
    notebook.write("pyproject.toml", "[tool.gdask]\nchdir = true\n")
    for name in ("shop/__init__.py", "shop/tax.py", "shop/gone.py", "space/tax.py"):
        notebook.write(name, "RATE = 1")
    notebook.start(local(send="code"))
    notebook.run(f"{HOLD}\ncall(lambda: exec('import shop, space'))")

    for name in ("shop/tax.py", "space/tax.py", "added/tax.py"):
        notebook.write(name, "RATE = 2")
    (notebook.directory / "shop" / "gone.py").unlink()

    assert notebook.quietly("""
def look():
    rates = [importlib.import_module(f"{name}.tax").RATE for name in ("shop", "space", "added")]
    child = subprocess.check_output([sys.executable, "-c", "import shop.tax; print(shop.tax.RATE)"], cwd="/")
    return rates, int(child), open("shop/tax.py").read(), importlib.util.find_spec("shop.gone"), os.getpid() == pid
client.resend()
call(look)""") == ([2, 2, 2], 2, "RATE = 2", None, True)
    assert notebook.run(FINISH).value == (True, "x")


def test_earlier_tasks_start_with_their_version_in_a_kept_process(notebook):
    notebook.start(local(send="code"))
    notebook.run(f"{HOLD}\nearlier = client.submit(lambda _: (plots.TITLE, os.getpid() == pid), held)")

    notebook.edit("'a'", "'b'", "plots.py")
    assert notebook.quietly("client.register_plugin(pricing.Currency())\ncall(os.getpid) == pid")
    assert notebook.quietly(f"{FINISH}\nearlier.result()") == ("a", True)
    assert notebook.quietly("call(lambda: (plots.TITLE, pricing.currency()))") == ("b", "EUR")


@pytest.mark.parametrize("use", [
    "importlib.util.find_spec('added')",
    "importlib.import_module('runner') and None",
    "setattr(sys, 'child', subprocess.Popen('cat', stdin=subprocess.PIPE))",
])  # fmt: skip
def test_process_that_may_have_used_a_file_is_replaced(notebook, use):
    notebook.write("runner.py", "SCRIPT = __file__.replace('runner.py', 'added.py')")
    notebook.start(local(send="code"))
    notebook.run(f"{HOLD}\n{FINISH}\ncall(lambda: {use})")

    notebook.write("added.py", "")
    assert notebook.quietly("client.resend()\ncall(os.getpid) != pid")


@pytest.mark.parametrize("ending", [
    "import report; return report.TITLE",
    "return importlib.import_module('PLOTS'.lower()).TITLE",
    "return subprocess.check_output([sys.executable, '-c', 'import plots; print(end=plots.TITLE)'], text=True)",
    "return gdask.get_client().submit(lambda: __import__('PLOTS'.lower()).TITLE).result()",
    "import concurrent.futures as f, pickle; return f.ThreadPoolExecutor().submit(pickle.loads, b'cplots\\nTITLE\\n.').result()",
], ids=["statement", "computed", "subprocess", "nested", "thread"])  # fmt: skip
def test_running_task_imports_its_own_version_later(notebook, ending):
    notebook.write("report.py", "from plots import TITLE")
    notebook.start(local(send="code"))
    notebook.run(HOLD.replace("return token == tokenize(1)", ending))

    notebook.edit("'a'", "'b'", "plots.py")
    notebook.run("""
with warnings.catch_warnings(record=True) as warned:
    waiting = client.submit(abs, -1)
    while not warned and not waiting.done():
        time.sleep(0.01)""")
    assert notebook.run(FINISH).value == ("a", "x")


@pytest.mark.parametrize("meanwhile", ["None", "__import__('report').TITLE"])
def test_task_that_reaches_an_edit_through_a_library_runs_again(notebook, meanwhile):
    notebook.write("report.py", "from plots import TITLE")
    notebook.start(local(send="code"))
    notebook.run(HOLD.replace("return token == tokenize(1)", "import pickle; return {'a': 1}[pickle.loads(b'creport\\nTITLE\\n.')]"))

    notebook.edit("'a'", "'b'", "plots.py")
    assert notebook.quietly(f"call(lambda: {meanwhile})\ncall(os.getpid) == pid")
    assert notebook.run(FINISH).value == (1, "xx")


@pytest.mark.parametrize("scheduler", [None, "threads"])
def test_task_that_computes_a_collection_runs_again_with_its_version(notebook, scheduler):
    notebook.start(local(send="code"))
    ending = rf"import dask, pickle; return dask.delayed(pickle.loads)(b'cplots\nTITLE\n.').compute(scheduler={scheduler!r})"
    notebook.run(HOLD.replace("return token == tokenize(1)", ending))

    notebook.edit("'a'", "'b'", "plots.py")
    assert notebook.quietly("call(os.getpid) == pid")
    assert notebook.run(FINISH).value == ("a", "xx")


IN_PROCESS = "dask.config.set({b'multiprocessing.context'.decode(): %r}); dask.delayed(pickle.loads)(data).compute(scheduler='processes')"


@pytest.mark.parametrize("load", [
    "loop = asyncio.new_event_loop(); loop.run_until_complete(loop.run_in_executor(None, pickle.loads, data))",
    IN_PROCESS % "spawn",
    IN_PROCESS % "fork",
], ids=["thread", "spawn", "fork"])  # fmt: skip
def test_edit_in_the_pool_of_a_library_is_reported(notebook, load):
    notebook.start(local(send="code"))
    ending = rf"import asyncio, dask, pickle; data = b'cplots\nTITLE\n.'; {load}"
    notebook.run(HOLD.replace("return token == tokenize(1)", ending))

    notebook.edit("'a'", "'b'", "plots.py")
    assert notebook.quietly("call(os.getpid) == pid")
    warning = notebook.run("""
with warnings.catch_warnings(record=True) as warned:
    (here / ".finish").touch()
    while not warned:
        time.sleep(0.01)
str(warned[0].message)""").value
    assert "hold-on" in warning and "edited code through module plots" in warning


def test_imports_of_subprocesses_are_recorded_only_while_an_earlier_task_runs(notebook):
    notebook.start(local(send="code"))
    notebook.run(HOLD)

    notebook.edit("'a'", "'b'", "plots.py")
    notebook.run("reports = pathlib.Path(call(lambda: os.environ['GDASK_PYTHON_WORKER_IMPORTS']))")
    notebook.edit("'b'", "'c'", "plots.py")
    assert notebook.quietly("call(os.getpid) == pid, reports.exists()") == (True, True)

    notebook.run(FINISH)
    notebook.edit("'c'", "'d'", "plots.py")
    assert notebook.quietly("call(os.getpid) == pid, list(reports.parent.glob('.imports-*'))") == (True, [])


def test_actor_of_a_notebook_imports_its_own_version_later(notebook):
    notebook.start(local(send="code"))
    notebook.run("""
import time, warnings
class Titles:
    def get(self):
        import plots
        return plots.TITLE
titles = client.submit(Titles, actor=True).result()""")

    notebook.edit("'a'", "'b'", "plots.py")
    assert notebook.run("""
with warnings.catch_warnings(record=True) as warned:
    waiting = client.submit(abs, -1)
    while not waiting.done() and not any("module plots" in str(w.message) for w in warned):
        time.sleep(0.01)
titles.get().result()""").value == "a"


def test_actor_that_reaches_an_edit_through_a_library_is_reported(notebook):
    notebook.start(local(send="code"))
    notebook.run("""
import pickle, time, warnings
class Loader:
    def load(self, data):
        return pickle.loads(data)
loader = client.submit(Loader, actor=True).result()""")

    notebook.edit("'a'", "'b'", "plots.py")
    notebook.run("client.submit(abs, -1).result()")
    assert "edited code through module plots" in notebook.run(r"""
with warnings.catch_warnings(record=True) as warned:
    loader.load(b"cplots\nTITLE\n.").result()
    while not warned:
        time.sleep(0.01)
str(warned[0].message)""").value


def test_wait_for_a_restart_names_the_module_and_the_task(notebook):
    notebook.start(local(send="code"))
    notebook.run(f"{HOLD}\ncall(pricing.price, 1)")

    notebook.edit("RATE = 2", "RATE = 3")
    warning = notebook.run("""
with warnings.catch_warnings(record=True) as warned:
    waiting = client.submit(pricing.price, 10)
    while not warned:
        time.sleep(0.01)
str(warned[0].message)""").value
    assert "module pricing" in warning and "hold-" in warning
    assert notebook.run(f"{FINISH}\nwaiting.result()").value == 30


INDEXED = """
import os, dask.dataframe as dd, numpy as np, pandas as pd
table = pd.DataFrame({"x": np.random.default_rng(0).permutation(6000)})
priced = dd.from_pandas(table, npartitions=4).map_partitions(pricing.price)
indexed = priced.assign(y=1).set_index("x")
column = indexed.y

def missing_rows(frame):
    start, stop = frame.divisions[1:3]
    assert frame.divisions == frame.optimize().divisions
    return int(pricing.price(table.x).between(start, stop - 1).sum()) - len(frame.loc[start : stop - 1].compute())
"""


def test_divisions_match_the_partitions_after_an_edit(notebook):
    notebook.write("pyproject.toml", '[tool.gdask]\nvariables = ["SALES_MODE"]\n')
    notebook.start(local(send="code"))
    notebook.run(INDEXED)
    assert notebook.quietly("missing_rows(column)") == 0

    notebook.edit("RATE = 2", "RATE = 3")
    assert notebook.quietly("missing_rows(column)") == 0
    assert notebook.quietly("os.environ['SALES_MODE'] = 'test'\nmissing_rows(priced.assign(z=1).set_index('x'))") == 0


def test_only_loaded_edits_are_sent(notebook):
    notebook.start(local(send="code"), autoreload=False)
    both = "client.submit(lambda: (pricing.RATE, plots.TITLE, pricing.late()), pure=False).result()"
    assert notebook.quietly(both) == (2, "a", 1)

    notebook.edit("RATE = 2", "RATE = 3")
    notebook.edit("a", "b", "plots.py")
    assert notebook.quietly(both) == (2, "a", 1)
    assert notebook.quietly(f"importlib.reload(plots)\n{both}") == (2, "b", 1)

    notebook.edit("1", "2", "helper.py")
    stale = notebook.run(both)
    assert stale.value == (2, "b", 1) and "helper has been edited" in stale.printed and "client.resend()" in stale.printed
    assert notebook.quietly(f"client.resend()\n{both}") == (2, "b", 2)

    notebook.write("added.py", "def name(): return 'added'")
    assert notebook.quietly("importlib.invalidate_caches()\nimport added\nclient.submit(added.name).result()") == "added"


def test_cluster_with_send_follows_edits_and_names_actors(notebook):
    notebook.start("gdask.Client(gdask.Cluster('local', n_workers=2, threads_per_worker=1, dashboard_address=None, send='code'))")
    assert notebook.quietly(f"client.register_plugin(pricing.Currency())\n{ALL}") == [20, 11, 9]
    notebook.run("model = client.submit(pricing.Model, actor=True).result()")

    notebook.edit("x - 1", "x - 7")
    cell = notebook.run(f"{ALL}, client.submit(pricing.currency).result(), model.predict(10).result()")
    assert cell.value == ([20, 11, 3], "EUR", 9)
    assert "actors keep running the earlier code" in cell.printed

    notebook.run("import distributed\nplain = distributed.Client(client.cluster, set_as_default=False)")
    notebook.edit("x - 7", "x - 8")
    assert "use gdask.Client" in notebook.run("plain.close()").printed


def test_without_send_each_edit_is_followed(notebook):
    notebook.start(local())
    assert notebook.quietly("kept = client.submit(pricing.price, 10)\nkept.result()") == 20

    for old, new, code, expected in [
        ("RATE = 2", "RATE = 3", "client.submit(pricing.price, 10).result()", 30),  # the client has the earlier result
        ("x * RATE", "x * RATE + 1", "client.gather(client.map(pricing.price, [10], pure=False))[0]", 31),
        ("RATE = 3", "RATE = 4", "import dask\ndask.delayed(pricing.price)(10).compute()", 41),
        ("return x + 1", "return x + 5", "list(client.run(pricing.fee, 10).values())", [15]),
    ]:
        notebook.edit(old, new)
        assert notebook.quietly(code) == expected
    assert notebook.quietly("kept.result()") == 20


def test_client_created_after_autoreload_does_not_warn(notebook):
    notebook.run("%load_ext autoreload\n%autoreload 2\nimport pricing")
    notebook.edit("return x * RATE", "return x * RATE * len(os.fspath('abc'))")
    assert notebook.quietly(f"import gdask\nclient = {local(send='code')}\n{ALL}") == [60, 11, 9]


def test_files_and_variables_follow_the_program(notebook):
    notebook.write("pyproject.toml", '[tool.gdask]\ninclude = ["params.txt", "tables"]\nchdir = true\nvariables = ["SALES_MODE"]\n')
    notebook.write("params.txt", "7")
    notebook.start(local(send="code"))
    read = "client.submit(lambda: (open('params.txt').read(), os.environ.get('SALES_MODE'))).result()"
    assert notebook.quietly(f"import os\n{read}") == ("7", None)
    assert notebook.quietly(f"os.environ['SALES_MODE'] = 'test'\n{read}") == ("7", "test")

    notebook.write("params.txt", "8")
    stale = notebook.run(read)
    assert stale.value == ("7", "test") and "params.txt" in stale.printed
    assert notebook.quietly(f"client.resend()\n{read}") == ("8", "test")

    notebook.write("tables/params.txt", "9")
    assert "tables" in notebook.run(read).printed
    assert notebook.run(f"os.chdir('tables')\n{read}").value == ("9", "test")


def test_new_pyproject_is_reported(notebook):
    notebook.start(local(send="code"))
    notebook.write("pyproject.toml", '[tool.gdask]\nvariables = ["SALES_MODE"]\n')
    assert "pyproject.toml; to send it, call client.resend()" in notebook.run(ALL).printed


def test_plugin_that_fails_after_an_edit_is_reported(notebook):
    notebook.start(local(send="code"))
    assert notebook.quietly("client.register_plugin(pricing.Currency())\nclient.submit(pricing.currency).result()") == "EUR"

    notebook.edit('os.environ["CURRENCY"] = "EUR"', 'raise ValueError("no rates")')
    printed = notebook.run("client.submit(pricing.currency).result()").printed
    assert "without the worker plugin currency" in printed and "no rates" in printed


def test_outdated_copies_in_other_modules_are_reported(notebook):
    notebook.write("report.py", "from pricing import RATE, Model, fee, price\nimport pricing\nBASE = pricing.currency()\n")
    notebook.start(local(send="code"))
    notebook.quietly(f"import report\n{ALL}")

    for old, new in [("x * RATE", "RATE * x"), ("x - 1", "x - 7")]:  # %autoreload updates these copies
        notebook.edit(old, new)
        notebook.quietly(ALL)

    for old, new, name in [("RATE = 2", "RATE = 3", "RATE"), ('get("CURRENCY")', 'get("CURRENCY", "USD")', "currency")]:
        notebook.edit(old, new)
        assert f"module report still uses the earlier {name} of pricing" in notebook.run(ALL).printed
        notebook.quietly(f"importlib.reload(report)\n{ALL}")


def test_package_that_was_upgraded_after_its_import_is_reported(notebook):
    def install(version):
        notebook.write(f"site-packages/rates-{version}.dist-info/RECORD", "rates.py,,\n")
        notebook.write("site-packages/rates.py", f"def version(): return {version!r}\n")

    (notebook.directory / "site-packages").mkdir()
    install("1.0")
    notebook.run("import sys; sys.path.append('site-packages')")
    notebook.start(local(send="environment"), autoreload=False)
    assert notebook.run("import rates\nclient.submit(rates.version).result()").value == "1.0"

    shutil.rmtree(notebook.directory / "site-packages" / "rates-1.0.dist-info")
    install("2.0")
    assert "package rates is 1.0 here, but 2.0" in notebook.run("client.resend()\nclient.submit(rates.version).result()").printed


def test_asynchronous_client_sends_edits(notebook):
    notebook.start("await gdask.Client(n_workers=1, dashboard_address=None, send='code', asynchronous=True)")
    assert notebook.quietly("await client.submit(pricing.price, 10)") == 20

    notebook.edit("RATE = 2", "RATE = 3")
    assert notebook.quietly("await client.submit(pricing.price, 10)") == 30
    notebook.run("await client.close()")


def test_tasks_keep_their_version_at_a_new_scheduler(notebook):
    port = reserve_port()
    processes = [start_scheduler("--port", str(port), GDASK_SCHEDULER__STATE_DIRECTORY=str(notebook.directory / ".first"))]
    try:
        notebook.start(f"gdask.Client({processes[0].address!r}, send='code')")
        notebook.run("before = client.submit(pricing.price, 10)")
        notebook.edit("RATE = 2", "RATE = 3")
        notebook.run("after = client.submit(pricing.price, 10)")

        processes[0].signal(signal.SIGKILL)
        processes[0].stop()
        processes.append(start_scheduler("--port", str(port), GDASK_SCHEDULER__STATE_DIRECTORY=str(notebook.directory / ".second")))
        processes.append(Process("worker", BINARY, "worker", processes[0].address, "--host", "127.0.0.1", GDASK_PYTHON=sys.executable))
        assert notebook.run("client.gather([before, after])").value == [20, 30]
        notebook.run("client.close()")
    finally:
        for process in reversed(processes):
            process.stop()
