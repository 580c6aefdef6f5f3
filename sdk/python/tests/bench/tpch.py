"""Six queries derived from TPC-H, on generated Parquet files with its schema and row counts."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import dask.dataframe
import numpy
import pandas

FILES = {"lineitem": 12, "orders": 3, "partsupp": 2}  # other tables have one
COLORS = "almond azure black blue brown coral cream cyan forest green ivory khaki lemon lime olive peach plum rose snow white"
WORDS = "accounts bold deposits even express final ideas packages pending quickly regular requests slyly special unusual"
SEGMENTS = "AUTOMOBILE BUILDING FURNITURE HOUSEHOLD MACHINERY"
REGIONS = ["AFRICA", "AMERICA", "ASIA", "EUROPE", "MIDDLE EAST"]

Columns = dict[str, Any]


class Generator:
    """Generates the tables. At scale 1, lineitem has six million rows."""

    def __init__(self, scale: float) -> None:
        self.random = numpy.random.default_rng(0)
        self.suppliers, self.customers, self.parts, self.orders = (int(n * scale) for n in (10_000, 150_000, 200_000, 1_500_000))
        self.order_dates = numpy.datetime64("1992-01-01", "ns") + self.days(0, 2405, self.orders)

    def days(self, least: int, most: int, n: int) -> Any:
        return self.random.integers(least, most + 1, n).astype("timedelta64[D]")

    def phrases(self, words: str, length: int, n: int) -> Any:
        distinct = [" ".join(row) for row in self.random.choice(words.split(), (min(n, 10_000), length))]
        return pandas.array(distinct, "string[pyarrow]").take(self.random.integers(len(distinct), size=n))

    def supplier_of(self, parts: Any, which: Any) -> Any:
        """Return one of the four suppliers of each part."""
        return (parts + which * (self.suppliers // 4)) % self.suppliers

    def lineitem(self) -> Columns:
        orders = numpy.repeat(numpy.arange(self.orders), self.random.integers(1, 8, self.orders))
        n, random = len(orders), self.random
        parts, quantity = random.integers(self.parts, size=n), random.integers(1, 51, n).astype(float)
        return {
            "l_orderkey": orders, "l_partkey": parts, "l_suppkey": self.supplier_of(parts, random.integers(4, size=n)),
            "l_quantity": quantity, "l_extendedprice": quantity * (900 + parts % 1100),
            "l_discount": random.integers(11, size=n) / 100, "l_tax": random.integers(9, size=n) / 100,
            "l_returnflag": self.phrases("A N R", 1, n), "l_linestatus": self.phrases("F O", 1, n),
            "l_shipdate": self.order_dates[orders] + self.days(1, 121, n),
        }  # fmt: skip

    def tables(self) -> dict[str, Columns]:
        random, arange, supplied = self.random, numpy.arange, numpy.repeat(numpy.arange(self.parts), 4)
        return {
            "region": {"r_regionkey": arange(5), "r_name": REGIONS},
            "nation": {"n_nationkey": arange(25), "n_name": [f"NATION {i}" for i in range(25)], "n_regionkey": arange(25) % 5},
            "supplier": {"s_suppkey": arange(self.suppliers), "s_nationkey": random.integers(25, size=self.suppliers)},
            "part": {"p_partkey": arange(self.parts), "p_name": self.phrases(COLORS, 5, self.parts)},
            "partsupp": {
                "ps_partkey": supplied, "ps_suppkey": self.supplier_of(supplied, arange(len(supplied)) % 4),
                "ps_supplycost": random.uniform(1, 1000, len(supplied)),
            },
            "customer": {
                "c_custkey": arange(self.customers), "c_name": [f"Customer#{i:09}" for i in range(self.customers)],
                "c_nationkey": random.integers(25, size=self.customers), "c_mktsegment": self.phrases(SEGMENTS, 1, self.customers),
            },
            "orders": {
                "o_orderkey": arange(self.orders), "o_custkey": random.integers(self.customers * 2 // 3, size=self.orders),
                "o_orderdate": self.order_dates, "o_totalprice": random.uniform(1e3, 5e5, self.orders),
                "o_shippriority": numpy.zeros(self.orders, int), "o_comment": self.phrases(WORDS, 6, self.orders),
            },
            "lineitem": self.lineitem(),
        }  # fmt: skip


def generate(directory: Path, scale: float) -> None:
    for name, columns in Generator(scale).tables().items():
        table, files = pandas.DataFrame(columns), FILES.get(name, 1)
        (directory / name).mkdir(parents=True)
        for i in range(files):
            rows = table.iloc[len(table) * i // files : len(table) * (i + 1) // files]
            rows.to_parquet(directory / name / f"{i:02}.parquet", index=False)


def read(directory: Path, names: str) -> list[Any]:
    return [dask.dataframe.read_parquet(directory / name) for name in names.split()]


def revenue(rows: Any) -> Any:
    return rows.l_extendedprice * (1 - rows.l_discount)


def join(left: Any, right: Any, left_on: Any, right_on: Any) -> Any:
    return left.merge(right, left_on=left_on, right_on=right_on)


def query1(directory: Path) -> Any:
    [items] = read(directory, "lineitem")
    items = items[items.l_shipdate <= pandas.Timestamp("1998-09-02")]
    items = items.assign(revenue=revenue(items), charge=revenue(items) * (1 + items.l_tax))
    totals = {"l_quantity": ["sum", "mean"], "l_extendedprice": ["sum", "mean"], "revenue": "sum", "charge": "sum", "l_discount": "mean"}
    return items.groupby(["l_returnflag", "l_linestatus"]).agg(totals).compute().sort_index()


def query3(directory: Path) -> Any:
    items, orders, customers = read(directory, "lineitem orders customer")
    day = pandas.Timestamp("1995-03-15")
    rows = join(customers[customers.c_mktsegment == "BUILDING"], orders[orders.o_orderdate < day], "c_custkey", "o_custkey")
    rows = join(rows, items[items.l_shipdate > day], "o_orderkey", "l_orderkey")
    groups = rows.assign(revenue=revenue(rows)).groupby(["l_orderkey", "o_orderdate", "o_shippriority"])
    return groups.revenue.sum(split_out=True).nlargest(10).compute()


def query5(directory: Path) -> Any:
    items, orders, customers, suppliers, nations, regions = read(directory, "lineitem orders customer supplier nation region")
    orders = orders[(orders.o_orderdate >= pandas.Timestamp("1994-01-01")) & (orders.o_orderdate < pandas.Timestamp("1995-01-01"))]
    rows = join(regions[regions.r_name == "ASIA"], nations, "r_regionkey", "n_regionkey")
    rows = join(join(rows, customers, "n_nationkey", "c_nationkey"), orders, "c_custkey", "o_custkey")
    rows = join(rows, items, "o_orderkey", "l_orderkey")
    rows = join(rows, suppliers, ["l_suppkey", "n_nationkey"], ["s_suppkey", "s_nationkey"])
    return rows.assign(revenue=revenue(rows)).groupby("n_name").revenue.sum().compute().sort_index()


def query9(directory: Path) -> Any:
    items, orders, parts, offers, suppliers, nations = read(directory, "lineitem orders part partsupp supplier nation")
    rows = join(parts[parts.p_name.str.contains("green")], offers, "p_partkey", "ps_partkey")
    rows = join(join(rows, suppliers, "ps_suppkey", "s_suppkey"), nations, "s_nationkey", "n_nationkey")
    rows = join(rows, items, ["ps_partkey", "ps_suppkey"], ["l_partkey", "l_suppkey"])
    rows = join(rows, orders, "l_orderkey", "o_orderkey")
    rows = rows.assign(year=rows.o_orderdate.dt.year, profit=revenue(rows) - rows.ps_supplycost * rows.l_quantity)
    return rows.groupby(["n_name", "year"]).profit.sum().compute().sort_index()


def query13(directory: Path) -> Any:
    orders, customers = read(directory, "orders customer")
    orders = orders[~orders.o_comment.str.contains("special.*requests")]
    rows = customers.merge(orders, left_on="c_custkey", right_on="o_custkey", how="left")
    return rows.groupby("c_custkey").o_orderkey.count(split_out=True).value_counts().compute().sort_index()


def query18(directory: Path) -> Any:
    items, orders, customers = read(directory, "lineitem orders customer")
    totals = items.groupby("l_orderkey").l_quantity.sum(split_out=True).reset_index()
    rows = join(orders, totals[totals.l_quantity > 300][["l_orderkey"]], "o_orderkey", "l_orderkey").drop(columns="l_orderkey")
    rows = join(join(rows, items, "o_orderkey", "l_orderkey"), customers, "o_custkey", "c_custkey")
    groups = rows.groupby(["c_name", "c_custkey", "o_orderkey", "o_orderdate", "o_totalprice"])
    return groups.l_quantity.sum(split_out=True).reset_index().nlargest(100, "o_totalprice").compute().reset_index(drop=True)


QUERIES = [query1, query3, query5, query9, query13, query18]
