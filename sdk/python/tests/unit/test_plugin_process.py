"""Tests for how a Python plugin process exits."""

import fcntl
import os
import subprocess
import sys

import pytest

from gdask_plugin import server


def start_daemon():
    """Wait until it runs, since Popen returns in the middle of the exec, when /proc shows no environment."""
    daemon = subprocess.Popen([sys.executable, "-Sc", "import os, time; os.close(1); time.sleep(100)"],
                              stdout=subprocess.PIPE, start_new_session=True)  # fmt: skip
    with daemon.stdout:
        daemon.stdout.read()
    return daemon


@pytest.mark.skipif(sys.platform != "linux", reason="processes are found in /proc")
def test_daemons_exit_with_parent(monkeypatch):
    monkeypatch.setenv("GDASK_DESCENDANT_OF", f"test-{os.getpid()}")
    mine = start_daemon()
    monkeypatch.setenv("GDASK_DESCENDANT_OF", "another")
    other = start_daemon()
    monkeypatch.setenv("GDASK_DESCENDANT_OF", f"test-{os.getpid()}")
    try:
        server.kill_daemons()
        assert mine.wait(60) == -9 and other.poll() is None
    finally:
        other.kill()
        other.wait()


def test_spill_files_removed_after_nanny_exit(monkeypatch, tmp_path):
    (tmp_path / "nanny" / "storage").mkdir(parents=True)
    monkeypatch.setattr(server, "_NANNY_DIRECTORY", str(tmp_path / "nanny"))
    monkeypatch.delenv("GDASK_RUN_DIR", raising=False)
    with open(tmp_path / "nanny.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        server.remove_directories()
        assert (tmp_path / "nanny" / "storage").exists()
    server.remove_directories()
    assert not list(tmp_path.iterdir())


SIGTERM_PROGRAM = """
import ctypes, logging, os, signal, threading
from gdask_plugin import server

plugin = server.Plugin(logging.getLogger())
server.stop_on_sigterm(plugin)

libc = ctypes.PyDLL(None)  # its fork skips Python's hooks, like a signal that arrives before them
if (child := libc.fork()) == 0:
    libc.kill(libc.getpid(), signal.SIGTERM)
    libc._exit(0)
os.waitpid(child, 0)
assert not plugin.stopping.wait(0.3), "a child's signal has stopped the plugin"

threading.Timer(1, lambda: signal.pthread_kill(threading.get_ident(), signal.SIGTERM)).start()
plugin.run()
"""


def test_sigterm_reaches_another_thread():
    subprocess.run([sys.executable, "-c", SIGTERM_PROGRAM], cwd=os.path.dirname(os.path.dirname(server.__file__)), check=True, timeout=60)
