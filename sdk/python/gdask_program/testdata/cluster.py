"""Functions for tasks on a cluster."""

import os
import resource
import time
from typing import List

import numpy as np
import pandas as pd


def process(_):
    time.sleep(0.001)
    return os.getpid()


files: list = []


def open_all_files(n):
    """Open as many files as the process may have, which are n."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (n, n))
    while True:
        try:
            files.append(os.open(os.devnull, os.O_RDONLY))
        except OSError:
            return os.getpid()


def process_after(seconds):
    time.sleep(seconds)
    return os.getpid()


def count_for_ever():
    """Spend all time in C code, which no signal interrupts."""
    return sum(range(10**15))


def ramp(n):
    return np.arange(n, dtype=np.float64)


def join(parts: List[np.ndarray]):
    return np.concatenate(parts)


def total(x: np.ndarray):
    return x.sum()


def revenue(orders: pd.DataFrame):
    """Return the revenue of each country, as Go has it: a dict."""
    return (orders["Price"] * orders["Pieces"]).groupby(orders["Country"]).sum().to_dict()


def sales():
    import pyarrow as pa

    orders = pa.table({"Country": ["fr", "de", "fr"], "Price": [1.5, 10, 1], "Pieces": [2, 1, 1]})
    return {"orders": orders, "grid": np.arange(6).reshape(2, 3).T}


def describe(orders, grid):
    return f"{type(orders).__name__} {len(orders)} {type(grid).__name__} {grid.tolist()}"


class NoPrices(ValueError):
    def __init__(self, day):
        super().__init__(f"no prices for {day}")
        self.day = day


def fail():
    raise NoPrices("monday")


def read(path):
    with open(path) as f:
        return f.read()


def die():
    print("about to leave")
    os._exit(3)


def sleep():
    time.sleep(600)


def table(rows, value):
    return pd.DataFrame({"value": np.full(rows, value)})


def sum_of(table):
    return table["value"].sum()


def touch(x: np.ndarray):
    """Read each page."""
    return x[::512].sum()


def total_of_cut_file(x: np.ndarray, cut):
    """Add the numbers of an array on disk, whose file becomes shorter meanwhile unless the file cut exists."""
    address = x.__array_interface__["data"][0]
    with open("/proc/self/maps") as maps:
        for line in maps:
            start, end = (int(n, 16) for n in line.split()[0].split("-"))
            if start <= address < end:
                path = line.split()[-1]
    if not os.path.exists(cut):
        os.close(os.open(cut, os.O_CREAT))
        os.chmod(path, 0o600)
        os.truncate(path, x.nbytes // 2)
    return x.sum()
