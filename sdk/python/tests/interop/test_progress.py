"""Tests for progress bars and performance reports with an unmodified client."""

import asyncio
import time

import pytest
from distributed import performance_report, progress
from distributed.client import futures_of
from distributed.core import connect
from distributed.diagnostics.progress import AllProgress
from distributed.diagnostics.progress_stream import progress_stream
from distributed.diagnostics.progressbar import MultiProgressBar, TextProgressBar
from distributed.protocol.pickle import dumps

import jobs
from conftest import START, until


def slow(i):
    time.sleep(0.02)
    return i


def have_finished(client, futures):
    """Ask the scheduler. A bar has its own connection and thread, so it can end before the client has updated its futures."""
    holders = client.who_has(futures)
    return all(holders[future.key] for future in futures)


def test_progress_text_bar_completes(client, capsys, monkeypatch, tmp_path):
    draw = TextProgressBar._draw_bar

    def draw_and_release_tasks(bar, **response):
        draw(bar, **response)
        (tmp_path / "go").touch()

    monkeypatch.setattr(TextProgressBar, "_draw_bar", draw_and_release_tasks)
    futures = client.map(jobs.gated_inc, range(50), gate=tmp_path / "go", pure=False)
    progress(futures)
    assert have_finished(client, futures)
    printed = capsys.readouterr().out
    assert "100% Completed" in printed and printed.count("% Completed") > 1


def test_progress_persisted_array(client, capsys):
    da = pytest.importorskip("dask.array")
    x = da.ones((100, 100), chunks=10)
    y = (x + x.T).sum(axis=0).persist()
    progress(y)
    assert have_finished(client, futures_of(y))
    assert "100% Completed" in capsys.readouterr().out


def test_progress_already_finished(client, capsys):
    future = client.submit(slow, 1, pure=False)
    future.result()
    bar = TextProgressBar([future], complete=True)
    assert bar.status == "finished"


def test_progress_stops_on_error(client):
    future = client.submit(lambda: 1 / 0, pure=False)
    bar = TextProgressBar([future], complete=True)
    assert bar.status == "error" and bar._last_response["key"] == future.key


@pytest.mark.parametrize("group_by", ["prefix", "spans", lambda key: "odd"])
def test_progress_multiple_bars(client, group_by):
    """Run the notebook progress bars without their widgets."""
    drawn = []

    class Bars(MultiProgressBar):
        def _draw_bar(self, **response):
            drawn.append(response)

    first = client.map(slow, range(20), pure=False)
    second = client.map(str, first, pure=False)
    bars = Bars(second, complete=True, group_by=group_by, interval=0.05)
    client.sync(bars.listen)
    assert bars.status == "finished"
    assert sum(drawn[-1]["all"].values()) == 40 and sum(drawn[-1]["remaining"].values()) == 0
    if group_by == "prefix":
        assert drawn[-1]["all"] == {"slow": 20, "str": 20}


def test_progress_stream(cluster, client):
    async def read():
        comm = await progress_stream(cluster.address, 0.01)
        try:
            while True:
                counts = await asyncio.wait_for(comm.read(), START)
                if counts["memory"].get("streamed") == 5:
                    return counts
        finally:
            comm.abort()

    futures = client.map(slow, range(5), key="streamed", pure=False)
    counts = client.sync(read)
    assert counts["all"]["streamed"] == 5 and counts["nbytes"]["streamed"] > 0
    del futures
    until(lambda: "all-progress" not in client.run_on_scheduler(lambda dask_scheduler: list(dask_scheduler.plugins)))


def test_feed_task_finishes_during_setup(cluster, client, tmp_path):
    future = client.submit(jobs.gated_inc, 1, gate=tmp_path / "go", key="late")
    until(lambda: any("late" in keys for keys in client.processing().values()))

    def setup(scheduler):
        add_plugin = scheduler.add_plugin

        def finish_then_add(plugin):
            (tmp_path / "go").touch()
            while not (tmp_path / "finished").exists():
                time.sleep(0.01)
            add_plugin(plugin)

        scheduler.add_plugin = finish_then_add
        try:
            return AllProgress(scheduler)
        finally:
            del scheduler.add_plugin

    async def read():
        comm = await connect(cluster.address)
        try:
            await comm.write({
                "op": "feed", "interval": 0.01, "setup": dumps(setup),
                "function": dumps(lambda scheduler, plugin: len(plugin.state["memory"]["late"])),
                "teardown": dumps(lambda scheduler, plugin: scheduler.remove_plugin(plugin.name)),
            })  # fmt: skip
            await future
            (tmp_path / "finished").touch()
            while not await comm.read():
                pass
        finally:
            comm.abort()

    client.sync(read, callback_timeout=START)
    until(lambda: "all-progress" not in client.run_on_scheduler(lambda dask_scheduler: list(dask_scheduler.plugins)))


@pytest.mark.parametrize("options", [{}, {"mode": "inline"}, {"stacklevel": 1}])
def test_performance_report(client, tmp_path, options):
    path = tmp_path / "report.html"
    with performance_report(str(path), **options):
        client.gather(client.map(slow, range(10), pure=False))
    text = path.read_text()
    assert text.lstrip().lower().startswith("<!doctype html") and text.rstrip().endswith("</html>")
    assert "client.map(slow" in text, "the calling code"
    for title in ("Summary", "Worker profile", "Scheduler profile", "Scheduler log", "Bandwidth"):
        assert f"<h2>{title}</h2>" in text
    assert "slow" in text and "test_progress.py" in text, "the profile"
