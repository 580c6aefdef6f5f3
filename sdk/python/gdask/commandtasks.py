"""Commands as tasks. See `gdask.Client.submit_command`."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from typing import Any


class CommandError(Exception):
    """A command failed or could not start.

    `returncode` is as in a shell: 128 plus the number of a signal, and 126 or 127 if the command could not start.
    `status` is a string such as "exit code 1", and `detail` is the last line of stderr or the reason for not starting.
    """

    def __init__(self, returncode: int, status: str, detail: str) -> None:
        super().__init__(returncode, status, detail)
        self.returncode = returncode
        self.status = status
        self.detail = detail

    def __str__(self) -> str:
        return f"{self.status}: {self.detail}" if self.detail else self.status


def spec_of(args: Sequence[Any], env: Mapping[str, Any] | None, **paths: Any) -> dict[str, Any]:
    """Return the spec of a command."""
    if isinstance(args, (str, bytes)) or not isinstance(args, Sequence):
        raise TypeError(f'args is a {type(args).__name__}, expected a list such as ["ls", "-l"]; for a shell, pass ["sh", "-c", script]')
    if not args:
        raise ValueError("args is empty; its first element must name a program")
    spec = {name: _raw(path) for name, path in paths.items() if path is not None}
    if env:
        spec["env"] = {name: _raw(value) for name, value in env.items()}
    return {"args": [_raw(arg) for arg in args], **spec}


def key_prefix(program: Any) -> str | None:
    """Return the part of a program's name that is suitable as a task prefix, if any."""
    name = re.search(r"[A-Za-z]\w*", os.path.basename(program), re.ASCII) if isinstance(program, str) else None
    return name[0] if name else None


def _raw(value: Any) -> Any:
    """Convert a path to a string, and a string with undecodable bytes back to those bytes."""
    if isinstance(value, os.PathLike):
        value = os.fspath(value)
    if isinstance(value, str):
        try:
            value.encode()
        except UnicodeError:
            return os.fsencode(value)
    return value
