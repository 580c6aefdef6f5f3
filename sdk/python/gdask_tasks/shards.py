"""Faster versions of Dask's code for splitting, sending and joining the shards of a P2P shuffle.

In Dask's format, the sender splits a partition by worker, and the receiver splits each message again by
output partition. That suits small shards, which it merges. Large ones are split by output partition at
the sender, and stay in that form (see shardstore.py) if all workers of the run can read it. So do shards
of any size that Dask's format cannot carry exactly, which are pickled.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import functools
import itertools
import math
import pickle
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from dask.sizeof import sizeof
from distributed.shuffle._arrow import _INPUT_PARTITION_ID_COLUMN as INPUT_COLUMN
from distributed.shuffle._arrow import concat_tables, convert_shards, serialize_table
from distributed.shuffle._core import ShuffleRun
from distributed.shuffle._disk import DiskShardsBuffer
from distributed.shuffle._exceptions import DataUnavailable, P2POutOfDiskError
from distributed.shuffle._pickle import pickle_bytelist, unpickle_bytestream
from distributed.shuffle._rechunk import ArrayRechunkRun, convert_chunk
from distributed.shuffle._shuffle import DataFrameShuffleRun
from distributed.utils import sync

from gdask_tasks.shardstore import Budget, File, Frames, Segment, Shards, Store, Unreadable, machine

if TYPE_CHECKING:
    from gdask_tasks import arrowshards, pickledshards

BATCH = 4 << 20  # bytes of shards to send in one batch
SMALL_SHARD = 32 << 10  # mean size in bytes below which shards are sent in Dask's format
HANDSHAKE_TIMEOUT = 10.0  # seconds to wait for the other workers to say which format they read; Dask's is used until all have

# Fields in the reply to shuffle_receive
READS_SEGMENTS = "gdask_segments"  # the value identifies the worker's machine
READS_PICKLES = "gdask_pickles"  # the worker also reads the segments of pickledshards.py
UNREADABLE = "gdask_unreadable"  # the worker could not open a file, and needs its content


class BatchingRun(ShuffleRun[Any, Any]):
    """A shuffle run that batches small shards and delivers local ones without using the network.

    The receiver splits each message by output partition, which takes about as long for a few rows as
    for many. No output is read until the barrier, which makes every worker flush its batch.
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

    async def send(self, address: str, shards: list[Any]) -> Any:
        if address == self.local_address:
            return await self.receive(shards)
        return await super().send(address, shards)

    async def close(self) -> None:
        self.batch = []
        await super().close()


@contextlib.contextmanager
def disk_errors() -> Iterator[None]:
    try:
        yield
    except OSError as e:
        if e.errno == errno.ENOSPC:
            raise P2POutOfDiskError from e
        raise


class StoringRun(BatchingRun):
    """A run that exchanges segments with the workers that can read them, and keeps all shards in a Store.

    A message is a list with an item for each input partition. Dask's items are (input, shards). A segment is
    (input, Segment) within this process, and (input, pickled description, content) between workers.
    """

    partitions_of: dict[str, list[Any]]
    store: Store
    machines: dict[str, str]  # of the workers that read segments; "" if they cannot open this process's files
    reads_pickles: dict[str, bool]  # for the workers that have replied
    sends_pickles = False
    handshakes: list[asyncio.Task[None]] | None = None
    handshakes_done = False

    def all_read_segments(self) -> bool:
        if not self.handshakes_done:
            sync(self._loop, self.handshake_all, HANDSHAKE_TIMEOUT)
        return self.machines.keys() >= self.partitions_of.keys()

    def may_pickle(self) -> bool:
        """Return whether to pickle what Dask's format cannot carry.

        The result of the shuffle depends on this, so a slow worker must not change the answer. The wait ends like that
        for any message: with a reply, with a failed connection, or when the scheduler fails the run.
        """
        if not self.sends_pickles:
            sync(self._loop, self.handshake_all, None)
            if all(self.reads_pickles.copy().values()):  # `send` asks again if a handshake failed
                self.sends_pickles = True
        return self.sends_pickles

    async def handshake_all(self, timeout: float | None) -> None:
        self.raise_if_closed()
        if self.handshakes is None:
            self.handshakes = [asyncio.create_task(self.handshake(address)) for address in self.partitions_of]
        await asyncio.wait(self.handshakes, timeout=timeout)
        self.handshakes_done = True

    async def handshake(self, address: str) -> None:
        with contextlib.suppress(Exception):  # sending shards reports the failure
            await self.send(address, [])

    def is_local(self, address: str) -> bool:
        return address == self.local_address or self.machines.get(address) == machine() != ""

    def pack(self, partition_id: Any, label: Hashable, shards: Mapping[str, Shards]) -> dict[str, Any]:
        """Return the items for an input partition, given its shards by worker."""
        with disk_errors():
            return {address: (partition_id, self.store.pack(label, own, self.is_local(address))) for address, own in shards.items()}

    async def send(self, address: str, shards: list[Any]) -> Any:
        if shards and self.sends_pickles and not self.reads_pickles.get(address):
            reply = await self.send(address, [])
            if reply["status"] != "OK":
                return reply
            if READS_PICKLES not in reply:
                raise RuntimeError(f"{self} pickled its shards while {address} was unreachable, which cannot read them; compute it again")

        is_local = self.is_local(address)
        reply = await super().send(address, shards if address == self.local_address else [encode(item, is_local) for item in shards])
        if UNREADABLE in reply:
            self.machines[address] = ""
            return await self.send(address, shards)
        if READS_SEGMENTS in reply:
            self.machines.setdefault(address, reply[READS_SEGMENTS])
        if reply["status"] == "OK":
            self.reads_pickles[address] = READS_PICKLES in reply
        return reply

    async def receive(self, data: Any) -> Any:
        try:
            return {**await super().receive(data), READS_SEGMENTS: machine(), READS_PICKLES: True}
        except Unreadable:
            return {"status": "OK", UNREADABLE: True}

    async def _receive(self, data: list[Any]) -> None:
        self.raise_if_closed()
        items = [decode(self.store, *item) if len(item) == 3 else item for item in data]
        segments = []
        for partition_id, segment in items:
            if isinstance(segment, Segment) and partition_id not in self.received:  # a transfer task may run twice
                self.received.add(partition_id)
                segments.append(segment)

        if segments:
            try:
                await self.offload(self.keep, segments)
            except Exception as e:
                self._exception = e
                raise
        await super()._receive([item for item in items if not isinstance(item[1], Segment)])  # type: ignore[safe-super]  # from the subclass

    def keep(self, segments: list[Segment]) -> None:
        with disk_errors():
            for segment in segments:
                self.store.add(segment)

    async def _write_to_disk(self, data: dict[Any, Any]) -> None:
        """Store shards that arrived in Dask's format, without a label."""

        def keep() -> None:
            frames = [(self.output_of(index), self.frames_of(shard)) for index, shard in data.items()]
            shards = Shards(frames, len(frames), sum(len(frame) for _, shard in frames for frame in shard))
            with disk_errors():
                self.store.add(self.store.pack(None, shards, is_local=True))

        await self.offload(keep)

    def output_of(self, index: tuple[int, ...]) -> Hashable:
        return index

    def frames_of(self, shard: Any) -> Frames:
        return pickle_bytelist(shard)

    def stored(self, output: Hashable) -> list[tuple[Any, memoryview]]:
        with disk_errors():
            shards = self.store.read(output)
        self.raise_if_closed()  # a closed store is empty
        return shards

    async def close(self) -> None:
        for handshake in self.handshakes or ():
            handshake.cancel()
        try:
            await super().close()
        finally:
            self.store.close()


def encode(item: tuple[Any, Any], is_local: bool) -> tuple[Any, ...]:
    import numpy

    partition_id, segment = item
    if not isinstance(segment, Segment):
        return item
    if is_local and isinstance(segment.content, File):
        return partition_id, pickle.dumps((segment.label, segment.sizes, segment.content.handle(), segment.offset)), b""
    return partition_id, pickle.dumps((segment.label, segment.sizes, None, 0)), numpy.frombuffer(segment.view(), "u1")


def decode(store: Store, partition_id: Any, description: bytes, content: Any) -> tuple[Any, Segment]:
    label, sizes, handle, offset = pickle.loads(description)
    return partition_id, Segment(label, sizes, store.open(handle) if handle else memoryview(content), offset)


class ArrayRunInMemory(BatchingRun, ArrayRechunkRun):
    """A rechunk that must not use the disk. Dask's buffer drops each output once it is read."""


class ArrayRun(StoringRun, ArrayRechunkRun):
    """A rechunk whose shards are pickled lists of (position in the output, array)."""

    def _shard_partition(self, data: Any, partition_id: Any) -> dict[str, Any]:
        import numpy

        splits = [axis[i] for axis, i in zip(self.split_axes, partition_id)]
        is_plain = type(data) is numpy.ndarray and not data.dtype.hasobject
        if not hasattr(data, "base") and self.may_pickle():  # Dask's code fails on such blocks, for example sparse ones
            data = data.tocsr() if hasattr(data, "tocsr") and data.format not in ("csr", "csc") else data  # others cannot be sliced
        elif not is_plain or data.nbytes < SMALL_SHARD * math.prod(map(len, splits)) or not self.all_read_segments():
            return super()._shard_partition(data, partition_id)

        views: defaultdict[str, list[tuple[Hashable, Any, Any]]] = defaultdict(list)
        for split in itertools.product(*splits):
            output, position, region = zip(*split)
            views[self.worker_for[output]].append((output, position, data[region]))

        def serialize(own: list[tuple[Hashable, Any, Any]]) -> Shards:
            frames = (
                (output, pickle_bytelist([(position, numpy.ascontiguousarray(view) if is_plain else view)]))
                for output, position, view in own
            )
            return Shards(frames, len(own), sum(view.nbytes if is_plain else sizeof(view) for _, _, view in own))

        return self.pack(partition_id, None, {address: serialize(own) for address, own in views.items()})

    def _get_output_partition(self, partition_id: Any, key: Any, **kwargs: Any) -> Any:
        import numpy

        views = [view for _, view in self.stored(partition_id)]
        if not views:
            raise DataUnavailable(partition_id)
        shards = [shard for view in views for shard in unpickle_bytestream(view)]
        if any(type(array) is not numpy.ndarray for shard in shards for _, array in shard):  # joining these may not copy them
            shards = [shard for view in views for shard in unpickle_bytestream(bytearray(view))]
        return convert_chunk(shards)


class DataFrameRun(StoringRun, DataFrameShuffleRun):
    """A DataFrame shuffle whose shards are Arrow streams or pickles. Imports are local, because a rechunk needs no pandas."""

    keeps_types = True  # column dtypes have survived the Arrow round trip so far

    @functools.cached_property
    def empty_output(self) -> Any:
        return self.meta.drop(columns=self.column) if self.drop_column else self.meta

    @functools.cached_property
    def output_dtypes(self) -> list[Any]:
        return list(self.empty_output.dtypes)

    @functools.cached_property
    def template(self) -> arrowshards.Template:
        from gdask_tasks import arrowshards

        return arrowshards.Template(self.meta, self.column)

    @functools.cached_property
    def numpy_columns(self) -> set[Hashable]:
        from gdask_tasks import arrowshards

        return {name for name, dtype in self.empty_output.dtypes.items() if arrowshards.is_numpy(dtype)}

    @functools.cached_property
    def worker_numbers(self) -> Any:
        """The worker index for each output partition, or -1 if unneeded.

        The last entry covers all later partitions.
        """
        import numpy

        numbers = numpy.full(self.worker_for.index.max() + 2, -1, "int32")
        numbers[self.worker_for.index] = self.worker_for.cat.codes
        return numbers

    def output_of(self, index: tuple[int, ...]) -> Hashable:
        return int(index[0])

    def frames_of(self, shard: Any) -> Frames:
        return [shard]

    def _shard_partition(self, data: Any, partition_id: int, **kwargs: Any) -> dict[str, Any]:
        import numpy

        from gdask_tasks import arrowshards, pickledshards

        outputs = data[self.column].to_numpy() if arrowshards.is_pandas(data) else None
        if outputs is not None and not len(outputs):
            return {}
        if outputs is None or outputs.ndim != 1 or outputs.dtype.kind not in "iu" or outputs.min() < 0:
            return super()._shard_partition(data, partition_id, **kwargs)

        numbers = self.worker_numbers.take(outputs.astype("intp"), mode="clip")
        if numbers.min() < 0:
            needed = numbers >= 0
            data = data[needed]
            outputs = outputs[needed]
            numbers = numbers[needed]

        if not len(data):
            return {}

        dtypes = arrowshards.dtypes_of(data)
        fits = self.template.fits(data, dtypes)
        if not fits and not self.may_pickle():
            return super()._shard_partition(data, partition_id, **kwargs)

        counts = numpy.bincount(outputs.astype("intp"))
        if fits and (arrowshards.estimate_size(data, dtypes) < SMALL_SHARD * numpy.count_nonzero(counts) or not self.all_read_segments()):
            return self.split_by_worker(data, dtypes, numbers, partition_id)

        outputs = outputs.astype(numpy.min_scalar_type(len(counts)))  # NumPy sorts small integers in linear time
        if fits:
            table = self.template.sorted_table(data, dtypes, outputs, self.drop_column)
            return self.split_by_output(arrowshards.Partition(table, partition_id), counts, partition_id)

        kept = data.drop(columns=self.column) if self.drop_column else data
        return self.split_by_output(pickledshards.Partition(kept, outputs, partition_id, self.empty_output), counts, partition_id)

    def split_by_worker(self, data: Any, dtypes: list[Any], numbers: Any, partition_id: int) -> dict[str, Any]:
        import numpy

        from gdask_tasks import arrowshards

        table = arrowshards.widen_codes(self.template.sorted_table(data, dtypes, numbers, drop_column=False))
        addresses = self.worker_for.cat.categories
        starts = [0, *numpy.bincount(numbers).cumsum()]
        return {
            address: (partition_id, serialize_table(table.slice(start, stop - start)))
            for address, start, stop in zip(addresses, starts, starts[1:])
            if start < stop
        }

    def split_by_output(self, partition: arrowshards.Partition | pickledshards.Partition, counts: Any, partition_id: int) -> dict[str, Any]:
        addresses = list(self.worker_for.cat.categories)
        counts = counts.tolist()
        slices: defaultdict[str, list[tuple[int, int, int]]] = defaultdict(list)

        for output, (count, stop) in enumerate(zip(counts, itertools.accumulate(counts))):
            if count:
                slices[addresses[self.worker_numbers[output]]].append((output, stop - count, count))

        def serialize(own: list[tuple[int, int, int]]) -> Shards:
            frames = ((output, partition.dump(start, count)) for output, start, count in own)
            return Shards(frames, len(own), int(partition.row_size * sum(count for _, _, count in own)))

        return self.pack(partition_id, partition.label, {address: serialize(own) for address, own in slices.items()})

    def _get_output_partition(self, partition_id: int, key: Any, **kwargs: Any) -> Any:
        import numpy

        from gdask_tasks import arrowshards, pickledshards

        stored = self.stored(partition_id)
        pickled = [(label, view) for label, view in stored if isinstance(label, bytes)]
        tables = [(label, arrowshards.load(label, view)) for label, view in stored if not isinstance(label, bytes)]
        if not pickled:
            return self.join_tables(tables) if tables else self.empty_output.copy()

        parts = pickledshards.load(pickled)
        if tables:
            inputs = numpy.concatenate([table[INPUT_COLUMN].to_numpy() for table in to_dask_format(tables)])
            parts.append(pickledshards.rows_of(self.join_tables(tables), numpy.sort(inputs)))
        return pickledshards.join(parts, self.empty_output)

    def join_tables(self, shards: list[tuple[Any, Any]]) -> Any:
        import pyarrow

        from gdask_tasks import arrowshards

        shards = sorted(shards, key=lambda shard: shard[0].partition if shard[0] else -1)
        try:
            output = self.to_pandas(shards)
        except pyarrow.ArrowInvalid:  # too many categories; widening all segments in advance would slow down the rest
            output = self.to_pandas([(label, arrowshards.widen_codes(table)) for label, table in shards])

        arrowshards.restore_strings(output, shards[0][1].schema.metadata or {})
        return output

    def to_pandas(self, shards: list[tuple[Any, Any]]) -> Any:
        from dask.dataframe.dispatch import from_pyarrow_table_dispatch

        from gdask_tasks import arrowshards

        if self.keeps_types:
            if all(label for label, _ in shards):
                ordered = arrowshards.detach(concat_tables([table for _, table in shards]), self.numpy_columns)
            else:
                ordered = concat_tables(to_dask_format(shards)).sort_by(INPUT_COLUMN).drop([INPUT_COLUMN])
            output = from_pyarrow_table_dispatch(self.empty_output, ordered, use_threads=False)
            if arrowshards.has_types(output, self.empty_output.columns, self.output_dtypes):
                return output

            self.keeps_types = False
            del ordered, output
        return convert_shards(to_dask_format(shards), self.meta, self.column, self.drop_column)


def to_dask_format(shards: list[tuple[Any, Any]]) -> list[Any]:
    """Return tables that have a column with the number of their input partition."""
    import numpy

    return [
        table.append_column(INPUT_COLUMN, [numpy.full(len(table), label.partition, "uint32")]) if label else table
        for label, table in shards
    ]


# By Dask's class and whether the run may use the disk. Other libraries' runs are unchanged.
SUBCLASSES: dict[tuple[type, bool], type] = {
    (DataFrameShuffleRun, True): DataFrameRun,
    (ArrayRechunkRun, True): ArrayRun,
    (ArrayRechunkRun, False): ArrayRunInMemory,
}


def speed_up(run: Any, directory: str, budget: Budget) -> None:
    """Switch a new run to its faster subclass. The original class is fixed by the scheduler's pickle."""
    if subclass := SUBCLASSES.get((type(run), isinstance(run._disk_buffer, DiskShardsBuffer))):
        run.__class__ = subclass
        run.batch = []
        run._comm_buffer.send = run.send
        if isinstance(run, StoringRun):
            run.store = Store(directory, budget)
            run.machines = {}
            run.reads_pickles = {}
