"""Identify the user at the other end of a local connection."""

from __future__ import annotations

import ipaddress
import os
import socket
import struct
import sys
from typing import Any

UNKNOWN = -1  # the user ID of a local peer on a system that does not report it


def user_of(connection: socket.socket) -> int | None:
    """Return the peer's user ID, None if the peer is remote, or UNKNOWN if it is local but cannot be identified."""
    return _user_at(connection.getsockname()[:2], connection.getpeername()[:2])


def user_of_plugin_connection(connection: socket.socket, description: dict[str, Any]) -> int | None:
    """Like `user_of`, for a connection that a comm plugin has described. A local peer is never reported as remote."""
    if connection.family == socket.AF_UNIX and not description.get("relayed"):
        if sys.platform == "linux":
            return int(struct.unpack("iII", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[1])
        return int(struct.unpack_from("II", connection.getsockopt(0, 1, 76))[1])  # SOL_LOCAL, LOCAL_PEERCRED and struct xucred

    try:
        own, peer = (_split(description[end]) for end in ("local", "remote"))
        if not (_is_loopback(own[0]) or _is_loopback(peer[0]) or _plain(own[0]) == _plain(peer[0])):
            return None
    except ValueError:  # not IP addresses
        return None

    user = _user_at(own, peer) if description["network"] == "tcp" else None
    return UNKNOWN if user is None else user


def _split(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)


def _user_at(own_address: tuple[str, int], peer_address: tuple[str, int]) -> int | None:
    if own_address[0] != peer_address[0] and not _is_loopback(peer_address[0]):
        return None
    if sys.platform != "linux" or not os.path.exists("/proc/net/tcp"):
        return UNKNOWN

    own, peer = (_as_in_proc(*address) for address in (own_address, peer_address))
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        try:
            with open(table, encoding="ascii") as f:
                for line in f:
                    _, local, remote, state, _, _, _, user, _, inode, *_ = line.split()
                    if local.endswith(peer) and remote.endswith(own) and state == "01" and inode != "0":  # established and still open
                        return int(user)
        except OSError:  # IPv6 may be unavailable
            continue
    return None


def is_own(user: int | None) -> bool:
    """Return whether a result of `user_of` is the current user or root."""
    return user is not None and user != UNKNOWN and (user == 0 or (user == os.getuid() and not _is_overflow_uid(user)))


def _is_overflow_uid(user: int) -> bool:
    """Return whether this is the overflow ID, shared by all users not mapped in this user namespace."""
    try:
        with open("/proc/sys/kernel/overflowuid", encoding="ascii") as f:
            if user != int(f.read()):
                return False
        with open("/proc/self/uid_map", encoding="ascii") as f:
            return sum(int(line.split()[2]) for line in f) < 2**32 - 1
    except OSError:  # no user namespaces on this system
        return False


def _is_loopback(host: str) -> bool:
    return _plain(host).is_loopback


def _plain(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    address = ipaddress.ip_address(host.partition("%")[0])
    return getattr(address, "ipv4_mapped", None) or address


def _as_in_proc(host: str, port: int) -> str:
    """Format an address as in /proc/net/tcp. IPv4 addresses may appear there with an IPv6 prefix."""
    packed = _plain(host).packed
    return "".join(f"{word:08X}" for word in struct.unpack(f"={len(packed) // 4}I", packed)) + f":{port:04X}"
