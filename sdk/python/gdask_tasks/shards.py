"""Faster versions of Dask's code for splitting, sending and joining the shards of a P2P shuffle."""

from __future__ import annotations

import functools
from typing import Any

from dask.sizeof import sizeof
from distributed.shuffle._arrow import _INPUT_PARTITION_ID_COLUMN as INPUT_COLUMN
from distributed.shuffle._arrow import concat_tables, convert_shards, serialize_table
from distributed.shuffle._core import ShuffleRun
from distributed.shuffle._exceptions import DataUnavailable
from distributed.shuffle._rechunk import ArrayRechunkRun
from distributed.shuffle._shuffle import DataFrameShuffleRun

BATCH = 4 << 20  # bytes of shards to send in one batch
SMALL_OUTPUT = 16 << 20  # size in bytes below which an output may be copied temporarily


class BatchingRun(ShuffleRun[Any, Any]):
    """A shuffle run that batches small shards and delivers local ones without using the network.

    The receiver splits each message by output partition and appends to each partition's file, which
    takes about as long for a few rows as for many. The files are not read until the barrier, which
    makes every worker flush its batch.
    """

    batch: list[dict[str, Any]]  # for each input partition, its shards by worker
    batch_bytes = 0

    async def _write_to_comm(self, data: dict[str, Any]) -> None:
        self.raise_if_closed()
        self.batch.append(data)
        self.batch_bytes += sizeof(list(data.values()))
        if self.batch_bytes >= BATCH or self.transferred:  # nothing flushes a batch after the barrier
            await self.send_batch()

    async def _flush_comm(self) -> None:
        await self.send_batch()
        await super()._flush_comm()

    async def send_batch(self) -> None:
        self.batch_bytes = 0
        while self.batch:  # pop one at a time so that the barrier sees the rest during the await
            await super()._write_to_comm(self.batch.pop())

    def raise_if_unsent(self) -> None:
        if self.batch:
            raise RuntimeError(
                f"{self} passed its barrier with the shards of {len(self.batch)} partitions unsent, because gdask does not support "
                "this version of distributed; upgrade gdask, or use worker_class=\"dask\""
            )

    def get_output_partition(self, *args: Any, **kwargs: Any) -> Any:
        if self.transferred:  # otherwise Dask raises
            self.raise_if_unsent()
        return super().get_output_partition(*args, **kwargs)

    async def send(self, address: str, shards: list[tuple[Any, Any]]) -> Any:
        if address == self.local_address:
            return await self.receive(shards)
        return await super().send(address, shards)

    async def close(self) -> None:
        self.batch = []
        await super().close()


class ArrayRun(BatchingRun, ArrayRechunkRun):
    """A batching run for array rechunking."""


class DataFrameRun(BatchingRun, DataFrameShuffleRun):
    """A batching DataFrame run that avoids the pandas calls that dominate for small partitions."""

    keeps_types = True  # column dtypes have survived the Arrow round trip so far

    @functools.cached_property
    def empty_output(self) -> Any:
        return self.meta.drop(columns=self.column) if self.drop_column else self.meta

    @functools.cached_property
    def worker_numbers(self) -> Any:
        """The worker index for each output partition, or -1 if unneeded.

        The last entry covers all later partitions.
        """
        import numpy

        numbers = numpy.full(self.worker_for.index.max() + 2, -1, "int32")
        numbers[self.worker_for.index] = self.worker_for.cat.codes
        return numbers

    def _shard_partition(self, data: Any, partition_id: int, **kwargs: Any) -> dict[str, tuple[int, bytes]]:
        import numpy
        import pandas
        from dask.dataframe.dispatch import to_pyarrow_table_dispatch

        outputs = data[self.column].to_numpy() if type(data) is pandas.DataFrame and len(data) else None  # excludes GPU data frames
        if outputs is None or outputs.ndim != 1 or outputs.dtype.kind not in "iu" or outputs.min() < 0:
            return super()._shard_partition(data, partition_id, **kwargs)
        numbers = self.worker_numbers.take(outputs.astype("intp"), mode="clip")
        order = numpy.argsort(numbers, kind="stable")
        table = to_pyarrow_table_dispatch(data, preserve_index=True).take(order)
        addresses = self.worker_for.cat.categories
        starts = numpy.searchsorted(numbers[order], range(len(addresses) + 1))
        return {
            address: (partition_id, serialize_table(table.slice(start, stop - start)))
            for address, start, stop in zip(addresses, starts, starts[1:])
            if start < stop
        }

    def _get_output_partition(self, partition_id: int, key: Any, **kwargs: Any) -> Any:
        from dask.dataframe.dispatch import from_pyarrow_table_dispatch

        try:
            tables = self._read_from_disk((partition_id,))
        except DataUnavailable:
            return self.empty_output.copy()
        if self.keeps_types and sum(table.get_total_buffer_size() for table in tables) < SMALL_OUTPUT:
            ordered = concat_tables(tables).sort_by(INPUT_COLUMN).drop([INPUT_COLUMN])
            output = from_pyarrow_table_dispatch(self.empty_output, ordered)
            self.keeps_types = output.columns.equals(self.empty_output.columns) and [*output.dtypes] == [*self.empty_output.dtypes]
            if self.keeps_types:
                return output
        return convert_shards(tables, self.meta, self.column, self.drop_column)


SUBCLASSES: dict[type, type] = {DataFrameShuffleRun: DataFrameRun, ArrayRechunkRun: ArrayRun}  # other libraries' runs are unchanged


def speed_up(run: Any) -> None:
    """Switch a new run to its faster subclass. The original class is fixed by the scheduler's pickle."""
    if subclass := SUBCLASSES.get(type(run)):
        run.__class__, run.batch = subclass, []
        run._comm_buffer.send = run.send
