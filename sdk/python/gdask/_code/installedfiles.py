"""Find installed files, and collect them into the layers of an environment."""

from __future__ import annotations

import os
from collections.abc import Container, Iterator
from typing import Any

STARTUP_SUFFIXES = (".pth", ".start")  # of the files in a site directory that Python reads when it starts


class Layers:
    """The files to send, by layer. Each name belongs to the first layer that adds it."""

    def __init__(self) -> None:
        self.glibc: tuple[str, str] | None = None  # the newest version that a package needs, and that package
        self._files: dict[tuple[str, str], list[list[str]]] = {}
        self._names: set[tuple[str, str]] = set()

    def add(self, layer: str, name: str, source: str, role: str = "package", link: str | None = None) -> bool:
        """Add a file, or a symlink to `link`, and return whether its name is new."""
        if (role, name) in self._names:
            return False

        self._names.add((role, name))
        self._files.setdefault((role, layer), []).append([name, source] if link is None else [name, source, link])
        return True

    def need_glibc(self, version: str, layer: str) -> None:
        if version and (self.glibc is None or version_key(version) > version_key(self.glibc[0])):
            self.glibc = (version, layer)

    def result(self) -> list[dict[str, Any]]:
        return [{"name": layer, "role": role, "files": sorted(files)} for (role, layer), files in sorted(self._files.items())]


def walk(root: str, recorded: Container[str] = (), skip: Container[str] = ()) -> Iterator[str]:
    """Yield the relative paths of the files under root, without bytecode caches, hidden files and the paths in `skip`.

    Symlinks count as what they point to, if that is under root or the link is `recorded`, as uv's links to its cache are.
    """
    pending = [""]
    while pending:
        directory = pending.pop()
        try:
            entries = sorted(os.scandir(f"{root}/{directory}"), key=lambda entry: entry.name)
        except PermissionError:  # Python cannot import from it either
            continue

        for entry in entries:
            path = directory + entry.name
            if entry.name == "__pycache__" or path in skip or (entry.name[0] == "." and is_hidden(path)):
                continue
            if entry.is_symlink() and not _may_follow(root, path, recorded):
                continue

            if entry.is_dir():
                pending.append(path + "/")
            elif entry.is_file() and not (path.endswith(".pyc") and os.path.exists(entry.path[:-1])):
                yield path


def _may_follow(root: str, link: str, recorded: Container[str]) -> bool:
    if link in recorded and os.path.isfile(f"{root}/{link}"):
        return True

    target = os.path.realpath(f"{root}/{link}")
    if not target.startswith(root + "/") or is_hidden(target.removeprefix(root)):
        return False

    # Following at most one link to a directory on any path rules out cycles.
    parent = os.path.dirname(f"{root}/{link}")
    return os.path.isfile(target) or (os.path.realpath(parent) == parent and not (parent + "/").startswith(target + "/"))


def is_hidden(path: str) -> bool:
    """Return whether a path has a dot file or directory, other than those in which wheels keep shared libraries."""
    return any(part.startswith(".") and not part.endswith("libs") for part in path.split("/"))


def is_module(path: str) -> bool:
    return path.endswith((".py", ".pyc", ".so")) or ".so." in path


def read_text(path: str, limit: int = -1) -> str:
    """Return a file's text, or "" if there is no such file."""
    try:
        with open(path, encoding="utf-8", errors="surrogateescape") as file:
            return file.read(limit)
    except (FileNotFoundError, NotADirectoryError):
        return ""


def version_key(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]
