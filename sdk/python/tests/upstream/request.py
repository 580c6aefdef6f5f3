"""Blocking requests to a scheduler or worker, for tests that read attributes while an event loop is running."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import socket
import struct
from collections.abc import Mapping

import distributed
from distributed.comm.addressing import parse_host_port
from distributed.core import clean_exception
from distributed.protocol import dumps, loads

TIMEOUT = 15  # seconds to wait for the complete response


def ask(address: str, security, operation: str, **fields):
    """Send a request to the scheduler and return the response. Raise RuntimeError on an error response."""
    answer = exchange(address, security, operation, fields)
    if isinstance(answer, dict) and answer.get("status") in ("error", "uncaught-error"):
        raise RuntimeError(f"{operation}: {answer.get('text')}")
    return answer


def run(address: str, security, function: bytes, keywords: bytes):
    """Run a pickled function in a worker or nanny and return its result, or re-raise its exception."""
    answer = exchange(address, security, "run", {"function": function, "kwargs": keywords})
    if answer["status"] != "OK":
        _, error, traceback = clean_exception(**answer)
        raise error.with_traceback(traceback)
    return answer["result"]


def exchange(address: str, security, operation: str, fields: dict):
    protocol, _, place = address.partition("://")
    if protocol in ("ws", "wss"):
        with concurrent.futures.ThreadPoolExecutor(1) as thread:
            return thread.submit(asyncio.run, ask_by_rpc(address, security, operation, fields)).result()
    with contextlib.ExitStack() as open_sockets:
        connection = open_sockets.enter_context(socket.create_connection(parse_host_port(place), TIMEOUT))
        if protocol == "tls":
            if isinstance(security, Mapping):
                security = distributed.Security(**security)
            context = security.get_connection_args("client")["ssl_context"]
            connection = open_sockets.enter_context(context.wrap_socket(connection))
        elif protocol != "tcp":
            raise NotImplementedError(f"unsupported protocol {protocol}")
        version = tuple(map(int, distributed.__version__.split(".")[:3]))
        send(connection, {"compression": None, "python": (3, 11), "pickle-protocol": 5, "distributed": version})
        receive(connection)
        send(connection, {"op": operation, "reply": True, "close": True, **fields})
        return receive(connection)


async def ask_by_rpc(address: str, security, operation: str, fields: dict):
    if isinstance(security, Mapping):
        security = distributed.Security(**security)
    arguments = security.get_connection_args("client") if security else {}
    async with distributed.rpc(address, connection_args=arguments, timeout=TIMEOUT) as scheduler:
        return await asyncio.wait_for(getattr(scheduler, operation)(**fields), TIMEOUT)


def send(connection: socket.socket, message) -> None:
    frames = [bytes(f) for f in dumps(message)]
    head = struct.pack(f"<{len(frames) + 1}Q", len(frames), *map(len, frames))
    body = head + b"".join(frames)
    connection.sendall(struct.pack("<Q", len(body)) + body)


def receive(connection: socket.socket):
    body = read(connection, struct.unpack("<Q", read(connection, 8))[0])
    count = struct.unpack_from("<Q", body)[0]
    start, frames = 8 * (count + 1), []
    for size in struct.unpack_from(f"<{count}Q", body, 8):
        frames.append(body[start : start + size])
        start += size
    return loads(frames)


def read(connection: socket.socket, size: int) -> bytes:
    data = bytearray()
    while len(data) < size:
        if not (part := connection.recv(size - len(data))):
            raise ConnectionError("connection closed by peer")
        data += part
    return bytes(data)
