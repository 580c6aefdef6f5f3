"""Use the sql runtime from Python. python_test.go runs this file, with GDASK_SCHEDULER_ADDRESS set to a cluster of this class."""

import asyncio
import datetime

import dask
import pytest
from distributed import as_completed, wait

import gdask

WAIT = 300  # seconds
ENDLESS = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c) SELECT max(n) FROM c"


@pytest.fixture(scope="module")
def client():
    with gdask.Client(timeout=WAIT) as client:
        yield client


def select(client, value, **options):
    return client.submit_runtime("sql", {"sql": "SELECT ? AS v", "args": [value]}, **options)


def test_values_arrive_unchanged(client):
    values = [None, 2**63 - 1, -0.5, "t\xe9xt", b"", b"\xff", "x" * 2_000_000, b"x" * 100_000]
    assert client.gather([select(client, value) for value in values]) == [[{"v": value}] for value in values]
    noon = datetime.datetime(2030, 1, 1, 13, tzinfo=datetime.timezone(datetime.timedelta(hours=1)))
    assert select(client, noon).result(WAIT) == [{"v": "2030-01-01T12:00:00Z"}]


def test_futures_basic_api(client):
    rows = select(client, client.submit(lambda: 2**62, key=("number", 1)), retries=2, priority=1)
    expected = [{"v": 2**62}]
    assert wait([rows], WAIT).done == {rows}
    assert [result for _, result in as_completed([rows], with_results=True)] == [expected]
    assert client.gather({"rows": rows}, direct=True) == {"rows": expected}
    assert client.submit(repr, rows).result(WAIT) == repr(expected)
    assert dask.delayed(repr)(rows).compute() == repr(expected)
    assert select(client, client.submit(lambda: {"a": (1, "\xe9")})).result(WAIT) == [{"v": '{"a":[1,"\xe9"]}'}]
    assert select(client, client.scatter(7)).result(WAIT) == [{"v": 7}]


def test_options(client):
    assert select(client, 1).key != select(client, 1).key
    assert select(client, 1, pure=True).key == select(client, 1, pure=True).key != select(client, True, pure=True).key
    worker = min(client.scheduler_info()["workers"])
    placed = select(client, 1, key="placed", workers=worker)
    wait(placed, WAIT)
    assert client.who_has(placed)["placed"] == (worker,)
    with pytest.raises(Exception, match="resource licence"):
        select(client, 1, resources={"licence": 1}).result(WAIT)

    with pytest.raises(Exception, match=r"timeout of 0\.1 s exceeded"):
        client.submit_runtime("sql", {"sql": ENDLESS}, timeout="100ms").result(WAIT)


def test_errors(client):
    with pytest.raises(ValueError, match='unknown field "sqll"; did you mean "sql"'):
        client.submit_runtime("sql", {"sqll": ""})
    with pytest.raises(ValueError, match='no such runtime.*did you mean "sql"'):
        client.submit_runtime("sqll", {})
    with pytest.raises(Exception, match="no such table"):
        client.submit_runtime("sql", {"sql": "SELECT * FROM missing"}).result(WAIT)
    with pytest.raises(Exception, match=r'field "args\[0\]" is the result of .*set'):
        select(client, client.submit(lambda: {1})).result(WAIT)


def test_reconnect_resends_tasks(client):
    async def submit_while_disconnected():
        client.scheduler_comm.abort()
        while client.status == "running":
            await asyncio.sleep(0)
        return select(client, 1)

    assert client.sync(submit_while_disconnected, callback_timeout=WAIT).result(WAIT) == [{"v": 1}]


def test_asynchronous_client():
    async def main():
        async with gdask.Client(asynchronous=True, timeout=WAIT) as client:
            with pytest.raises(TypeError, match='"sql" is an integer, expected a string'):
                client.submit_runtime("sql", {"sql": 1})
            rows = select(client, 1)
            assert await client.submit(len, rows) == 1
            assert await rows == [{"v": 1}]

    asyncio.run(asyncio.wait_for(main(), WAIT))
