"""Faster versions of Dask's code that splits the inputs of a P2P shuffle into shards, sends these, and joins them."""

from __future__ import annotations

import functools
from typing import Any

from distributed.shuffle._arrow import _INPUT_PARTITION_ID_COLUMN as INPUT_COLUMN
from distributed.shuffle._arrow import concat_tables, convert_shards, serialize_table
from distributed.shuffle._core import ShuffleRun
from distributed.shuffle._exceptions import DataUnavailable
from distributed.shuffle._rechunk import ArrayRechunkRun
from distributed.shuffle._shuffle import DataFrameShuffleRun
from distributed.sizeof import sizeof

BATCH = 4 << 20  # bytes of shards that are sent together
SMALL_OUTPUT = 16 << 20  # bytes of an output that may be in memory once more for a moment


class BatchingRun(ShuffleRun[Any, Any]):
    """Sends small shards together, and hands those for this worker over without the network.

    The receiver of a message splits it by output and appends to the file of each, which takes much the same time for few rows as for many.
    Nobody reads these files before the barrier, which has all workers send the rest.
    """

    batch: list[dict[str, Any]]  # for each input its shards by worker
    batch_bytes = 0

    async def _write_to_comm(self, data: dict[str, Any]) -> None:
        self.raise_if_closed()
        self.batch.append(data)
        self.batch_bytes += sizeof(list(data.values()))
        if self.batch_bytes >= BATCH:
            await self.send_batch()

    async def _flush_comm(self) -> None:
        await self.send_batch()
        await super()._flush_comm()

    async def send_batch(self) -> None:
        self.batch_bytes = 0
        while self.batch:  # the rest stays there while this waits, so that the barrier finds it
            await super()._write_to_comm(self.batch.pop())

    async def send(self, address: str, shards: list[tuple[Any, Any]]) -> Any:
        if address == self.local_address:
            return await self.receive(shards)
        return await super().send(address, shards)

    async def close(self) -> None:
        self.batch = []
        await super().close()


class ArrayRun(BatchingRun, ArrayRechunkRun):
    """A run of a rechunk."""


class DataFrameRun(BatchingRun, DataFrameShuffleRun):
    """Does without the calls of pandas that take most of the time for small partitions."""

    keeps_types = True  # outputs have come back from Arrow with the types of the columns

    @functools.cached_property
    def empty_output(self) -> Any:
        return self.meta.drop(columns=self.column) if self.drop_column else self.meta

    @functools.cached_property
    def worker_numbers(self) -> Any:
        """For each output the number of its worker, or -1 if nobody needs it. The last one stands for all outputs after it."""
        import numpy

        numbers = numpy.full(self.worker_for.index.max() + 2, -1, "int32")
        numbers[self.worker_for.index] = self.worker_for.cat.codes
        return numbers

    def _shard_partition(self, data: Any, partition_id: int, **kwargs: Any) -> dict[str, tuple[int, bytes]]:
        import numpy
        import pandas
        from dask.dataframe.dispatch import to_pyarrow_table_dispatch

        outputs = data[self.column].to_numpy() if type(data) is pandas.DataFrame and len(data) else None  # not so on GPUs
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


SUBCLASSES: dict[type, type] = {DataFrameShuffleRun: DataFrameRun, ArrayRechunkRun: ArrayRun}  # runs of other libraries stay as they are


def speed_up(run: Any) -> None:
    """Give a new run one of the classes here. Its own is named in the pickle that the scheduler sends."""
    if subclass := SUBCLASSES.get(type(run)):
        run.__class__, run.batch = subclass, []
        run._comm_buffer.send = run.send
