"""Locate the cluster token, and compute proofs from it."""

from __future__ import annotations

import hashlib
import hmac
import os
import shlex
import stat
import subprocess
import sys
from contextlib import suppress

RANDOM_BYTES = 32  # length of the nonce that each side of a connection chooses

_MIN_LENGTH = 20
_MAX_LENGTH = 4096
_READ_ONLY_PREFIX = "gdask-read-only-"
_LOOKUP_SECONDS = 5

_remembered: dict[str, str] = {}  # by scheduler address
_looked_up: set[str] = set()  # scheduler addresses

asking: set[str] = set()  # addresses of schedulers that challenge unknown peers; their workers do the same


class TokenError(ImportError):
    """The cluster rejected this program.

    Dask clients and workers retry after most errors, but treat an ImportError as a final rejection
    by the scheduler.
    """


def remember(scheduler: str, token: str) -> None:
    """Set the token to use for a scheduler and its workers."""
    _remembered.pop(scheduler, None)
    _remembered[scheduler] = token


def find(address: str) -> str:
    """Return the token for a server, looking in the same places as Go programs do."""
    if token := _remembered.get(address):
        return token
    if token := _from_environment():
        return token
    if _remembered:  # the server may be a worker of the most recent scheduler
        return next(reversed(_remembered.values()))
    return _read(_own_path())


def needs_look_up(scheduler: str) -> bool:
    """Return whether `look_up` has anything to do."""
    return not (scheduler in _looked_up or scheduler in _remembered or os.environ.get("GDASK_TOKEN") or os.environ.get("GDASK_TOKEN_FILE"))


def look_up(scheduler: str) -> None:
    """Remember the token that one of the user's local schedulers has published, in case it is not the default one."""
    if not needs_look_up(scheduler):
        return

    with suppress(ImportError, OSError, subprocess.TimeoutExpired):  # the default token needs neither the package nor the command
        from gdask import command

        arguments = [command.find(), "env", scheduler]
        output = subprocess.run(arguments, capture_output=True, text=True, check=False, timeout=_LOOKUP_SECONDS).stdout
        token = dict(word.split("=", 1) for word in shlex.split(output) if "=" in word).get("GDASK_TOKEN")
        if token and (_remembered or token != own()):
            remember(scheduler, token)
    _looked_up.add(scheduler)


def is_read_only(address: str) -> bool:
    """Return whether this program presents a read-only token. One in the environment overrides a scheduler file's token."""
    try:
        return any(token.startswith(_READ_ONLY_PREFIX) for token in (_from_environment(), find(address)))
    except (OSError, ValueError):  # reported if the server asks for a token
        return False


def _from_environment() -> str:
    if token := os.environ.get("GDASK_TOKEN", "").strip():
        return token
    path = os.environ.get("GDASK_TOKEN_FILE")
    return _read(path) if path else ""


def own() -> str | None:
    """Return the token that gdask generated for the current user's clusters, if any."""
    try:
        return _read(_own_path())
    except (OSError, ValueError):
        return None


def _own_path() -> str:
    """Return the path of the user's token file. It must be the one that Go's userdirs package finds."""
    directory = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    if not os.path.isabs(directory):
        raise ValueError(f"$XDG_CONFIG_HOME must be an absolute path, got {directory!r}")
    legacy_directories = {"darwin": os.path.expanduser("~/Library/Application Support"), "win32": os.environ.get("APPDATA")}
    paths = [os.path.join(base, "gdask", "token") for base in (directory, legacy_directories.get(sys.platform)) if base]
    return next(filter(os.path.lexists, paths), paths[0])


def _read(path: str) -> str:
    with open(path, encoding="utf-8") as f:
        token = f.read(_MAX_LENGTH).strip()
        if os.name == "posix" and stat.S_IMODE(os.fstat(f.fileno()).st_mode) & 0o077 and not token.startswith(_READ_ONLY_PREFIX):
            raise ValueError(f"token file {path} is accessible to other users; run chmod 600 on it")
    if len(token) < _MIN_LENGTH:
        raise ValueError(f"token file {path} is invalid: got {len(token)} characters, expected at least {_MIN_LENGTH}")
    return token


def proof(token: str, challenge: bytes, random: bytes) -> bytes:
    """Return the client's proof that it knows the token. The proof is valid only for this connection."""
    return _authenticate(token, b"gdask: connect to a server\n", challenge, random)


def confirmation(token: str, challenge: bytes, random: bytes) -> bytes:
    """Return the server's proof that it also knows the token."""
    return _authenticate(token, b"gdask: accept a connection\n", challenge, random)


def _authenticate(token: str, purpose: bytes, challenge: bytes, random: bytes) -> bytes:
    return hmac.digest(token.encode(), purpose + challenge + random, hashlib.sha256)
