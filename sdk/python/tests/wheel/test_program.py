"""Tests that `python -m gdask program.py` behaves like `python program.py`, but uses the gdask scheduler."""

from __future__ import annotations

import signal
import subprocess
import sys
import textwrap
import zipfile
from pathlib import Path

import pytest

PROGRAMS = {
    "state.py": """
        import sys
        print(__name__, __file__, __package__, getattr(__spec__, "name", None), type(__loader__).__name__, __builtins__)
        print(sys.argv, sys.path, sys.modules["__main__"].__dict__ is globals(), sorted(set(globals()) - {"__annotations__"}))
        print("distributed" in sys.modules)
        """,
    "exits.py": """
        import sys
        sys.exit(int(sys.argv[1]) if len(sys.argv) > 1 else "a message")
        """,
    "fails.py": """
        import atexit, sys
        atexit.register(print, "at exit")
        def fail():
            raise {"KeyError": KeyError, "KeyboardInterrupt": KeyboardInterrupt}[sys.argv[1]]("unknown")
        fail()
        """,
    "hook.py": """
        import sys, traceback
        def show(kind, error, trace):
            print("hook", kind, traceback.extract_tb(trace), traceback.extract_tb(error.__traceback__))
        sys.excepthook = show
        raise ValueError
        """,
    "wrong.py": "x = (",
    "processes.py": """
        import concurrent.futures, multiprocessing, pickle
        class Point:
            pass
        def double(x):
            return 2 * x, Point()
        if __name__ == "__main__":
            with concurrent.futures.ProcessPoolExecutor(1, mp_context=multiprocessing.get_context("spawn")) as pool:
                number, point = pool.submit(double, 4).result()
                print(number, type(point) is Point, pickle.loads(pickle.dumps(Point)) is Point)
        """,
    "later.py": """
        import atexit, pickle, threading
        class Point:
            pass
        def check(when):
            print(when, pickle.loads(pickle.dumps(Point)) is Point)
        atexit.register(check, "at exit")
        threading.Timer(0.1, check, ["in a thread"]).start()
        """,
}


@pytest.fixture
def programs(tmp_path: Path) -> Path:
    for name, text in PROGRAMS.items():
        (tmp_path / name).write_text(textwrap.dedent(text))
    (tmp_path / "folder").mkdir()
    (tmp_path / "folder" / "__main__.py").write_text(textwrap.dedent(PROGRAMS["state.py"]))
    (tmp_path / "link.py").symlink_to("folder/__main__.py")
    with zipfile.ZipFile(tmp_path / "archive.pyz", "w") as archive:
        archive.write(tmp_path / "folder" / "__main__.py", "__main__.py")
    return tmp_path


def run(folder: Path, *arguments: str) -> tuple[int, str, str]:
    done = subprocess.run([sys.executable, *arguments], check=False, cwd=folder, capture_output=True, text=True, timeout=60)
    return done.returncode, done.stdout, done.stderr


@pytest.mark.parametrize("command", [
    "state.py a -b --help", "link.py", "folder a", "archive.pyz a", "-m state a -b", "-m folder",
    "exits.py", "exits.py 3", "fails.py KeyError", "fails.py KeyboardInterrupt", "hook.py", "wrong.py", "-m fails KeyError", "-m missing",
    "processes.py", "-m processes", "later.py", "-m later",
])
def test_main_matches_plain_python(programs: Path, command: str) -> None:
    wanted = run(programs, *command.split())
    assert run(programs, "-m", "gdask", *command.split()) == wanted


def test_main_honors_interpreter_options(programs: Path) -> None:
    if sys.version_info >= (3, 11):
        assert run(programs, "-P", "-m", "gdask", "state.py") == run(programs, "-P", "state.py")


def test_main_exits_by_signal_on_interrupt(programs: Path) -> None:
    assert run(programs, "-m", "gdask", "fails.py", "KeyboardInterrupt")[0] == -signal.SIGINT


def test_main_patches_dask(tmp_path: Path) -> None:
    (tmp_path / "program.py").write_text(textwrap.dedent("""
        from dask.distributed import Client, LocalCluster

        class Point:  # which workers find in this file
            x = 3

        def point():
            return Point()

        if __name__ == "__main__":
            with LocalCluster(n_workers=1, dashboard_address=":0") as cluster, Client(cluster) as client:
                print(client.submit(point).result().x, "gdask_cluster" in client.sync(client.scheduler.identity))
    """))
    code, out, err = run(tmp_path, "-m", "gdask", "program.py")
    assert (code, out) == (0, "3 True\n"), err


def test_main_usage(tmp_path: Path) -> None:
    code, out, _ = run(tmp_path, "-m", "gdask")
    assert code == 2
    assert "python -m gdask program.py" in out


@pytest.mark.parametrize(("argument", "words"), [
    ("no.py", "can't open file"), ("-x", "invalid option '-x'"), ("-m", "invalid option '-m'"),
])
def test_main_invalid_program(tmp_path: Path, argument: str, words: str) -> None:
    code, _, err = run(tmp_path, "-m", "gdask", argument)
    assert code != 0
    assert words in err
