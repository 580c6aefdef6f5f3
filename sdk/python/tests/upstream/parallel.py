"""Run a pytest session in parallel by forking it, so that tests are collected only once."""

from __future__ import annotations

import os
import sys
import tempfile

import distributed.utils
import pytest


class Processes:
    """A pool of processes that take tests from a shared queue. A process that dies is replaced."""

    def __init__(self, count: int):
        self.count = count

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session):
        if session.config.option.collectonly:
            return None
        numbers, writer = os.pipe()  # queue of test indexes
        os.write(writer, b"".join(n.to_bytes(4, "little") for n in range(len(session.items))))
        os.close(writer)
        running = {fork(session, numbers) for _ in range(self.count)}
        while running:
            pid, status = os.wait()
            if pid in running:
                running.remove(pid)
                if status:
                    running.add(fork(session, numbers))
        return True


def fork(session, numbers: int) -> int:
    sys.stdout.flush()
    if pid := os.fork():
        return pid
    try:
        restart_threads()
        start_forkserver()
        tempfile.tempdir = tempfile.mkdtemp(prefix="")  # several tests write and remove myfile.py there
        capture = session.config.pluginmanager.getplugin("capturemanager")
        capture.stop_global_capturing()  # the capture files would otherwise be shared
        capture.start_global_capturing()
        while number := os.read(numbers, 4):
            item = session.items[int.from_bytes(number, "little")]
            item.config.hook.pytest_runtest_protocol(item=item, nextitem=None)
        sys.stdout.flush()
        os._exit(0)
    finally:
        os._exit(1)


def restart_threads() -> None:
    """Restart the thread that distributed starts on import, which does not survive a fork."""
    executor = distributed.utils._offload_executor
    executor.__init__(max_workers=1, thread_name_prefix="Dask-Offload")
    executor.submit(int).result()


def start_forkserver() -> None:
    """Start the fork server for workers and nannies now, so that its startup time is not charged to a test."""
    process = distributed.utils.get_mp_context().Process(target=int)
    process.start()
    process.join()
