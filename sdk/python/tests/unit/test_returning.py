"""Tests of the plugin that makes Dask's workers reconnect."""

import asyncio
from unittest import mock

from gdask_worker.returning import Returning


def test_returned_worker_ignores_one_stale_heartbeat():
    worker = mock.MagicMock()
    close = worker.close = mock.AsyncMock()
    plugin = Returning()
    plugin.worker = worker
    plugin.change(worker)

    async def main():
        with mock.patch("distributed.batched.BatchedSend"):
            await plugin.go_on(mock.Mock(), {"worker-plugins": {}})

        await worker.close(reason="worker-heartbeat-missing")
        close.assert_not_awaited()

        await worker.close(reason="worker-heartbeat-missing")
        close.assert_awaited_once()

    asyncio.run(main())
