"""Functions that the tests call."""

import atexit
import gc
import os
import resource
import sys
import time
import weakref
from concurrent.futures import ThreadPoolExecutor

import numpy as np

from gdask_program import Reschedule, current_task, sharedmemory

atexit.register(print, "exit functions run")


def add(a, b):
    return a + b


def echo(v):
    return v


def clock(t):
    return t.strftime("%H:%M %Z")


def kind(v):
    return type(v).__name__


def kind_of_array(v: np.ndarray):
    return f"{type(v).__name__} {v.dtype} {v.shape}"


def ramp(n):
    return np.arange(n, dtype=np.float64)


def shared_files():
    """Return how much memory this process has made for others."""
    return len(sharedmemory.pool.made)


def matrix():
    return np.arange(6, dtype=np.int64).reshape(2, 3)


def large_matrix():
    return np.ones((200, 300), dtype=np.float32).T


def total(x: np.ndarray):
    return x.sum()


def parts():
    """Return what Go can read at every depth."""
    return {"scores": np.array([0.5, 1.5], dtype=np.float32), "pair": (1, "two"), "flags": np.array([True, False])}


class Model:
    def __init__(self, weight):
        self.weight = weight


def train(weight):
    return Model(weight)


def predict(model, x):
    return model.weight * x


def fail(text):
    raise ValueError(text)


def fail_strangely():
    raise ValueError("\ud800")  # half a character


def leave():
    sys.exit("no more")


def again():
    raise Reschedule


def current():
    t = current_task()
    return [t.key, t.priority, t.annotations, t.assigned]


def current_elsewhere():
    """Return why another thread has no current task."""
    with ThreadPoolExecutor() as threads:
        return str(threads.submit(current_task).exception())


def sleep():
    print("asleep")
    time.sleep(600)


def spin():
    print("spinning")
    while True:
        pass


def is_writeable(x: np.ndarray):
    return x.flags.writeable


def file_of(x: np.ndarray):
    """Return the number of the file that is mapped where the array is; 0 if there is none."""
    address = x.__array_interface__["data"][0]
    with open("/proc/self/maps") as f:
        for line in f:
            start, end = (int(n, 16) for n in line.split()[0].split("-"))
            if start <= address < end:
                return line.split()[4]


def write(x: np.ndarray):
    x[0] = 1


def second_half(x: np.ndarray):
    return x[len(x) // 2 :]


def echo_array(x: np.ndarray):
    return x


def nested(n):
    return {"x": [np.arange(n, dtype=np.float64)]}


def filled(value, n):
    return np.full(n, value, dtype=np.uint8)


def filled_bytes(value, n):
    return bytes([value]) * n


def table(n):
    import pandas as pd

    return pd.DataFrame({"a": np.arange(n, dtype=np.float64), "b": ["text"] * n}).astype({"b": "category"})


def describe(t):
    return f"{type(t).__name__} of {len(t)}, last {t[-1] if type(t) is bytes else t['a'].iloc[-1]}"


watched: list = []


def watch(n):
    """Return an array. From now on, only references decide what is freed."""
    gc.disable()
    a = np.zeros(n)
    watched.append(weakref.ref(a))
    return a


def watched_left():
    return sum(r() is not None for r in watched)


def open_files():
    return len(os.listdir("/proc/self/fd"))


files: list = []


def open_all_files():
    """Open as many files as the process may have."""
    limit_files(100)
    while True:
        try:
            files.append(os.open(os.devnull, os.O_RDONLY))
        except OSError:
            return


def close_files():
    while files:
        os.close(files.pop())


def limit_files(n):
    resource.setrlimit(resource.RLIMIT_NOFILE, (n, n))


def exit_code_of_child(leave):
    child = os.fork()
    if child == 0:
        return eval(leave)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def child_keeps_shared_memory():
    if not sharedmemory.AVAILABLE:
        return True
    memory = sharedmemory.pool.take(sharedmemory.SMALLEST)
    r, w = os.pipe()
    child = os.fork()
    if child == 0:
        os.close(w)
        return os.read(r, 1)
    kept = memory.has_readers()
    os.close(r)
    os.close(w)
    os.waitpid(child, 0)
    return kept and not memory.has_readers()
