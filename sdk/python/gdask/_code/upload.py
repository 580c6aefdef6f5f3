"""Pack an environment with the gdask command, and upload the parts that the scheduler lacks."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import weakref
import zlib
from contextlib import suppress
from typing import Any

from dask.utils import format_bytes

from gdask import command
from gdask._code import progressbar
from gdask.admission import AdmissionError

CHUNK_SIZE = 2**20
CONNECTIONS = 6  # each uploads one layer at a time, so that the link is busy while others wait for a response
REQUEST_TIMEOUT = 300  # seconds; enough for a chunk on each connection at 200 kbit/s
ATTEMPTS = 5  # rounds of uploading that may complete no file

Spec = dict[str, Any]
Packed = dict[str, Any]

# After a reconnection, a client must send the same environment, even if its files have been edited since.
_packed_for: weakref.WeakKeyDictionary[Any, list[tuple[Spec, Packed]]] = weakref.WeakKeyDictionary()


def pack(spec: Spec) -> Packed:
    """Add an environment to this machine's program store.

    The result has its "id", the "manifest", the manifest's "size", and the "directory" of the store.
    """
    arguments = [command.find(), "environment", "pack"]
    packed: Packed = {}
    errors = []

    process = subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    with process, progressbar.ProgressBar("packing") as bar:
        assert process.stdin and process.stdout
        with suppress(OSError), process.stdin:  # if the command has failed, its output says why
            process.stdin.write(json.dumps(spec).encode())

        for line in process.stdout:
            report = json.loads(line) if line.startswith(b'{"') else {}
            if "id" in report:
                packed = report
            elif report:
                bar.update(report["done"], report["total"])
            else:
                errors.append(line.decode(errors="replace"))

    if process.returncode != 0 or not packed:
        reason = "".join(errors).strip() or f"exit code {process.returncode}"
        raise RuntimeError(f"cannot pack the environment with {arguments[0]}: {reason}")
    return packed


async def send(client: Any, spec: Spec, pool: Any = None, is_quiet: bool = False) -> str:
    """Make sure that the client's scheduler has the environment, and return its ID.

    The client need not be registered. If the scheduler has everything, another call with the same
    spec costs one request. OSError means that the scheduler could not be reached. On another
    event loop than the client's, pass a connection pool of that loop.
    """
    known = _packed_for.setdefault(client, [])
    packed = next((packed for other, packed in known if other is spec), None)
    if packed is None:
        packed = await asyncio.to_thread(pack, spec)
        known.append((spec, packed))

    await _Upload(client, pool or client.rpc, spec, packed).run(is_quiet)
    return str(packed["id"])


class _Upload:
    """One delivery of a packed environment."""

    def __init__(self, client: Any, pool: Any, spec: Spec, packed: Packed) -> None:
        self._client = client
        self._pool = pool
        self._spec = spec
        self._packed = packed
        self._sizes = {layer["id"]: layer["size"] for layer in packed["manifest"]["layers"] or ()}
        self._sizes[packed["id"]] = packed["size"]

        self._bar = progressbar.ProgressBar("sending")
        self._offsets: dict[str, int] = {}  # how much the scheduler has of each file that it asked for
        self._sent = 0  # bytes

    async def run(self, is_quiet: bool) -> None:
        is_new = False
        missing: list[str] = []
        failure: Exception | None = None
        attempts = 0

        # The scheduler asks for the manifest, then for the layers, and then for nothing.
        with self._bar:
            while (reply := await self._offer()).get("missing"):
                is_new = True
                attempts = attempts + 1 if reply["missing"] == missing else 1
                if attempts > ATTEMPTS:
                    raise failure or RuntimeError("the scheduler keeps losing parts of the environment; check its programs.directory")

                missing = reply["missing"]
                await self._repack_if_evicted(missing)
                try:
                    await self._upload_all(missing, reply["ticket"])
                except (OSError, RuntimeError) as error:
                    failure = error

        if (is_new or reply.get("new")) and not is_quiet:
            progressbar.write(self._summary())

    async def _call(self, operation: str, **fields: Any) -> Any:
        # client.scheduler would wait for the end of a reconnection, of which this can be a part.
        address = self._client.scheduler.address
        try:
            return await asyncio.wait_for(getattr(self._pool(address), operation)(**fields), REQUEST_TIMEOUT)
        except asyncio.TimeoutError:
            raise OSError(f"cannot send the environment: scheduler {address} has not responded for {REQUEST_TIMEOUT} s") from None
        except (OSError, AdmissionError):
            raise
        except Exception as error:
            raise RuntimeError(f"cannot send the environment: {error}") from None

    async def _offer(self) -> Any:
        identity = {"client": self._client.id, "program": self._packed["id"]}
        reply = await self._call("program_offer", manifest_size=self._packed["size"], **identity)
        if not (isinstance(reply, dict) and reply.get("environment")):
            raise RuntimeError(
                f"scheduler {self._client.scheduler.address} cannot receive code, because it is Dask's; "
                "use gdask's, or connect without send="
            )
        return reply

    def _path(self, file: str) -> str:
        return os.path.join(self._packed["directory"], file)

    async def _repack_if_evicted(self, files: list[str]) -> None:
        if all(os.path.exists(self._path(file)) for file in files):
            return

        await asyncio.to_thread(pack, self._spec)
        if not all(os.path.exists(self._path(file)) for file in files):
            raise RuntimeError(
                f"cannot send the environment again: it was removed from {self._packed['directory']}, and its files have "
                "changed since; create a new client"
            )

    async def _upload_all(self, files: list[str], ticket: str) -> None:
        self._offsets.update({file: 0 for file in files if file not in self._offsets})
        queue = sorted(files, key=self._sizes.__getitem__)

        async def work() -> None:
            while queue:
                await self._upload(queue.pop(), ticket)

        workers = [asyncio.ensure_future(work()) for _ in range(CONNECTIONS)]
        try:
            await asyncio.gather(*workers)
        finally:
            for worker in workers:
                worker.cancel()
            await asyncio.gather(*workers, return_exceptions=True)

    async def _upload(self, file: str, ticket: str) -> None:
        """Send a file. The scheduler chooses each offset after the first, so an interrupted upload resumes."""
        encoding = "zlib" if file == self._packed["id"] else "raw"  # layers are already compressed
        offset = 0
        while offset < self._sizes[file]:
            data = await asyncio.to_thread(_read_chunk, self._path(file), offset, encoding)
            if not data:
                raise RuntimeError(f"{self._path(file)} is truncated; create a new client")

            reply = await self._call("program_upload", id=file, ticket=ticket, offset=offset, data=data, encoding=encoding)
            offset = self._sizes[file] if reply.get("done") else reply["next"]

            self._sent += len(data)
            self._offsets[file] = offset
            self._bar.update(sum(self._offsets.values()), sum(map(self._sizes.__getitem__, self._offsets)))

    def _summary(self) -> str:
        manifest = self._packed["manifest"]
        layers = manifest["layers"] or ()
        contents = [_count(sum(layer["files"] for layer in layers if layer["role"] == "code"), "code file")]
        if packages := sum(layer["role"] == "package" for layer in layers):
            contents.append(_count(packages, "package"))
        if any(layer["role"] == "interpreter" for layer in layers):
            contents.append(f"Python {manifest['python']['version']}")

        transfer = f"uploaded {format_bytes(self._sent)}" if self._sent else "nothing to upload"
        name = manifest["name"] if manifest["name"].isprintable() else ascii(manifest["name"])
        return f"gdask: sent {name} ({', '.join(contents)}) as environment {self._packed['id'][:12]}; {transfer}\n"


def _read_chunk(path: str, offset: int, encoding: str) -> bytes:
    with open(path, "rb") as file:
        file.seek(offset)
        data = file.read(CHUNK_SIZE)
    return zlib.compress(data) if encoding == "zlib" else data


def _count(n: int, noun: str) -> str:
    return f"{n} {noun}" if n == 1 else f"{n} {noun}s"
