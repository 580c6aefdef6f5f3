"""Tests of the output, tracebacks and warnings that a notebook gets from a standalone cluster, beside a second user."""

import os
import subprocess
import sys

import pytest

from conftest import ROOT, START, Process, start_scheduler
from test_notebook_edits import BINARY, Notebook

CLEANING = """
def parse(text):
    return int(text)

def load(text):
    try:
        return parse(text)
    except ValueError as error:
        raise KeyError(text) from error

class Reader:
    def read(self, text):
        return parse(text)
"""

SETUP = """
import cleaning, dask, distributed, logging, sys, traceback, warnings

def raised(function, *args):
    try:
        function(*args)
    except Exception as error:
        return error

def last_frame(error):
    frame = traceback.extract_tb(error.__traceback__)[-1]
    return frame.filename, frame.line
"""

SCRIPT = """
import sys, gdask

def fail():
    print("from", "the task")
    return 1 / 0

if __name__ == "__main__":
    with gdask.Client({}) as client:
        client.submit(fail).result()
"""


@pytest.fixture(scope="module")
def address():
    scheduler = start_scheduler()
    options = ["--host=127.0.0.1", "--name=w", "--nthreads=2"]
    worker = Process("worker", BINARY, "worker", scheduler.address, *options, GDASK_PYTHON=sys.executable)
    yield scheduler.address
    worker.stop()
    scheduler.stop()


@pytest.fixture(scope="module")
def notebook(address, tmp_path_factory):
    directory = tmp_path_factory.mktemp("feedback").resolve() / "python-packages"
    directory.mkdir()
    opened = Notebook(directory)
    opened.write("cleaning.py", CLEANING)
    opened.run(SETUP)
    opened.start(f"gdask.Client({address!r}, send='code')")
    yield opened
    opened.close()


@pytest.mark.parametrize(("code", "want"), [
    ("client.submit(print, 'a', 1).result()", "worker w: a 1\n"),
    ("client.submit(lambda: sys.stderr.write('no newline')).result()", "worker w: no newline\n"),
    ("client.submit(print, '1%\\r99%\\r').result()", "worker w: 99%\n"),
    ("client.get({('inner', 0): (print, 'step'), 'outer': (str, ('inner', 0))}, 'outer')", "worker w: step\n"),
    ("client.submit(lambda: distributed.get_client().submit(print, 'nested').result()).result()", "worker w: nested\n"),
    ("async def f(): print('coroutine')\nclient.submit(f).result()", "worker w: coroutine\n"),
    ("client.submit(distributed.print, 'once').result()", "once\n"),
    ("with dask.config.set({'gdask.task-output': False}): client.submit(print, 'off').result()", ""),
])  # fmt: skip
def test_output_appears_once_in_its_cell(notebook, code, want):
    assert notebook.run(code).printed == want


def test_output_of_running_task_reaches_only_its_client(notebook, address):
    cell = notebook.run(f"""
import queue
lines = queue.Queue()
with gdask.Client({address!r}, send="code", set_as_default=False) as other:
    other.subscribe_topic("gdask-output:own", lambda event: lines.put(event[1]["text"]))
    running = other.submit(lambda: print("theirs") or distributed.Event("seen").wait())
    first = lines.get()
    client.submit(print, "ours").result()
    distributed.Event("seen", client).set()
    running.result()
first, lines.empty()""")
    assert cell.value == ("worker w: theirs\n", True)
    assert "ours" in cell.printed and "theirs" not in cell.printed


def test_flood_is_limited_and_spares_short_output(notebook):
    cell = notebook.run("client.submit(lambda: print('x' * 1_100_000, end='')).result()\nclient.submit(print, 'short').result()")
    notice, short = cell.printed.splitlines()
    assert "per second" in notice and short == "worker w: short"


def test_forwarded_logs_and_warnings_appear_once(notebook):
    notebook.run("client.forward_logging('sales');")
    for function in ("logging.getLogger('sales').error", "distributed.warn", "warnings.warn"):
        assert notebook.run(f"client.submit(lambda: {function}('ab' * 2)).result()").printed.count("abab") == 1


def test_tracebacks_name_own_files(notebook):
    for error in [
        "raised(client.submit(cleaning.parse, 'x').result)",
        "client.submit(cleaning.load, 'x').exception().__cause__",
        "raised(client.run, cleaning.parse, 'x')",
        "raised(client.submit(cleaning.Reader, actor=True).result().read('x').result)",
    ]:
        assert notebook.run(f"last_frame({error})").value == (str(notebook.directory / "cleaning.py"), "return int(text)"), error

    notebook.run("import gc\ngc.collect()\ndef divide(x):\n    return x / 0")  # the errors refer to the actor
    assert notebook.run("last_frame(raised(dask.delayed(divide)(1).compute))").value[1] == "return x / 0"
    assert "ZeroDivisionError" in notebook.run("str(client.get_worker_logs())").value


def test_assignment_is_sent(notebook):
    assert notebook.quietly("pricing.RATE = 300\nclient.submit(pricing.price, 1).result()") == 300
    assert notebook.quietly("pricing.RATE = 2\nclient.submit(pricing.price, 1).result()") == 2


def test_assignment_is_sent_by_a_busy_client(notebook, address):
    assert notebook.quietly(f"""
with gdask.Client({address!r}, send="code", set_as_default=False) as busy:
    busy.submit(pricing.price, 1).result()
    busy._gdask.code.modules.searches.is_due = lambda: False  # as after many submissions
    pricing.RATE = 400
    price = busy.submit(pricing.price, 2).result()
pricing.RATE = 2
price
""") == 800


def test_renamed_class_is_explained(notebook):
    notebook.run("stored = client.submit(cleaning.Reader)\ngdask.wait(stored);")
    notebook.edit("Reader", "Parser", "cleaning.py")
    assert "Old = New" in notebook.run("str(client.submit(repr, stored).exception().__notes__)").value
    notebook.run("del stored")


def test_new_client_keeps_plugins_after_an_edit(notebook, address):
    notebook.run("client.register_plugin(pricing.Currency());")
    notebook.edit("RATE = 2", "RATE = 3")
    notebook.run(f"client.close()\nclient = gdask.Client({address!r}, send='code')")
    assert notebook.run("client.submit(lambda: (pricing.RATE, pricing.currency())).result()").value == (3, "EUR")


@pytest.mark.parametrize("is_local", [False, True])
def test_script_shows_output_once_and_its_failing_line(address, tmp_path, is_local):
    script = tmp_path / "main.py"
    script.write_text(SCRIPT.format("n_workers=1, dashboard_address=None" if is_local else repr(address)))
    variables = os.environ | {"PYTHONPATH": str(ROOT / "sdk" / "python"), "GDASK_BIN": BINARY}
    done = subprocess.run([sys.executable, script], env=variables, capture_output=True, text=True, timeout=START, check=False)

    assert done.stdout == ("from the task\n" if is_local else "")
    assert done.stderr.count("from the task") == (0 if is_local else 1)
    assert "return 1 / 0" in done.stderr


@pytest.mark.parametrize("submitter", ["client", "client.get_executor()"])
def test_rerun_of_a_failed_cell_waits_although_it_has_the_futures(notebook, tmp_path, submitter):
    notebook.run(f"""
import pathlib, time
directory = pathlib.Path({str(tmp_path)!r})

def write(own, directory=directory):
    if own is None:
        raise ValueError
    others = list(directory.glob("running-*"))
    (directory / own).touch()
    while not (directory / "finish").exists():
        time.sleep(0.01)
    (directory / own).unlink()
    return len(others)
""")
    with pytest.raises(AssertionError, match="ValueError"):
        notebook.run(f"""
futures = [{submitter}.submit(write, own) for own in (None, "running-1")]
while not (directory / "running-1").exists():
    time.sleep(0.01)
futures[0].result()
""")

    cell = notebook.run(f"""
with warnings.catch_warnings():
    warnings.showwarning = lambda *_: (directory / "finish").touch()  # once the wait is announced
    overlapping = {submitter}.submit(write, "running-2").result({START / 2})
overlapping
""")
    assert cell.value == 0
