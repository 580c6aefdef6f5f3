"""Tasks that do not end by themselves. Each records its progress as files in a directory."""

import asyncio
import contextlib
import logging
import os
import re
import socket
import subprocess
import sys
import time
import uuid

import dask

import gdask


class Passing(gdask.WorkerClass):
    def execute(self, task):
        return task.run()


@contextlib.contextmanager
def recorded(directory):
    try:
        (directory / f"started-{os.getpid()}-{uuid.uuid4().hex}").touch()
        yield
    finally:
        (directory / "cleaned").touch()


def loop(directory):
    with recorded(directory):
        while not (directory / "finish").exists():
            sum(range(1000))


def printing(directory):
    with recorded(directory):
        while True:
            print(end="x", flush=True)


def logs(directory):
    logger = logging.getLogger("endless")
    logger.propagate = False
    logger.addHandler(logging.FileHandler(os.devnull))
    with recorded(directory):
        while True:
            logger.error("again")


async def coroutine(directory):
    with recorded(directory):
        await asyncio.Event().wait()


def parent(directory):
    try:
        with gdask.worker_client() as client:
            client.submit(loop, directory).result()
    finally:
        (directory / "parent").touch()


def computing_parent(directory):
    try:
        dask.delayed(loop)(directory).compute()
    finally:
        (directory / "parent").touch()


def retrying_parent(directory):
    try:
        with contextlib.suppress(gdask.CancelledError):
            dask.delayed(loop)(directory).compute()
        dask.delayed(loop)(directory).compute()
    finally:
        (directory / "parent").touch()


def slow_parent(directory):
    try:
        parent(directory)
    finally:
        for _ in range(150):  # each round is a chance for a second exception
            time.sleep(0.01)
        (directory / "complete").touch()


def cleanup_that_submits(directory):
    try:
        return os.getpid()
    finally:
        neighbor(directory)
        gdask.get_client().submit(time.sleep, 0.2, pure=False).result()
        (directory / "complete").touch()


async def awaiting_parent(directory):
    try:
        await gdask.get_client().submit(loop, directory)
    finally:
        await asyncio.sleep(0.1)
        (directory / "parent").touch()


def partial_result(directory):
    with contextlib.suppress(BaseException):
        loop(directory)
    return "partial"


def blocked(directory):
    ours, _theirs = socket.socketpair()
    with recorded(directory):
        ours.recv(1)


def child(directory):
    process = subprocess.Popen([sys.executable, "-c", "import signal; signal.pause()"])
    (directory / "child").write_text(str(process.pid))
    with recorded(directory):
        process.wait()


def backtracking(directory):
    with recorded(directory):
        re.match(r"(a+)+$", "a" * 100 + "b")


def neighbor(directory):
    with recorded(directory):
        while not (directory / "finish").exists():
            time.sleep(0.01)
    return os.getpid()


def finisher(directory):
    neighbor(directory)
    (directory / f"finished-{uuid.uuid4().hex}").touch()


def late_parent(directory):
    neighbor(directory)
    with gdask.worker_client() as client:
        return client.submit(os.getpid, workers=[gdask.get_worker().address], pure=False).result()


spoiled = []


def spoil(directory):
    spoiled.append(True)
    loop(directory)


def is_spoiled(_):
    return bool(spoiled)


def unique():
    return {uuid.uuid4()}


class Counter:
    def value(self):
        return 1
