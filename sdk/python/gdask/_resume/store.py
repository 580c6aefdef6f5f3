"""The directory of a job: its lock, the entries of earlier runs, and the logs of this one."""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import locket  # type: ignore[import-untyped]

from gdask._resume.appends import MARKER
from gdask._resume.entries import append_lines, check_private, check_value_file, decode_line, encode_line
from gdask._resume.runner import UNLOADABLE, UNREPEATABLE
from gdask._resume.stamps import KEPT, READ, File

SUBDIRECTORY = "gdask-resume"

_RUN = re.compile(r"v[12]-[0-9a-f]{12}")
_ANY_RUN = re.compile(r"v\d+-[0-9a-f]{12}")
_OWN_FILE = re.compile(r"[0-9a-f]{16}\.log|(plan|copy)\.log|[0-9a-f]+\.\d+-[0-9a-f]{8}\.value")
_CLIENT_LOGS = ("plan.log", "copy.log")  # every line is in two files, since the results that depend on it would be lost with it


def is_version_1(run: str) -> bool:
    """Return whether a run's directory has the first format, whose results list only some of their files."""
    return os.path.basename(run).startswith("v1-")


class Computation(NamedTuple):
    """The client's state when it submitted a graph."""

    working_directory: str
    submitted_at: float


@dataclass
class Entry:
    """A task that a run submitted, and its result if it finished."""

    id: str

    # From the client.
    name: str = ""
    occurrence: int = 0  # the number of earlier computations of the run that had a task of this name
    code: str = ""  # a key of Store.code
    inputs: list[str] = field(default_factory=list)  # the entries from which it was computed
    undeclared: list[Any] = field(default_factory=list)  # what `reuse` lacked for it, as declared.Name

    # From the worker.
    directory: str = ""  # of the run
    finished_at: float = 0.0
    files: list[Any] = field(default_factory=list)  # the use, the path and the stamp of each
    external: list[str] = field(default_factory=list)  # what it was seen to use apart from files
    value: dict[str, Any] | None = None  # see entries.write_value
    seconds: float = 0.0
    classes: list[Any] = field(default_factory=list)  # the unknown ones of its inputs, as declared.Name
    writing: list[str] = field(default_factory=list)  # the paths that it had begun to write

    is_superseded: bool = False  # a later run has computed it again, with another result


class Store:
    """A directory that this process has locked. The constructor raises if it is unsafe or in use."""

    def __init__(self, directory: str, warn: Callable[[str, str], None]) -> None:
        self.root = os.path.join(directory, SUBDIRECTORY)
        self.run_directory = os.path.join(self.root, f"v2-{os.urandom(6).hex()}")

        # What earlier runs left. Each entry serves one computation, so that repeated ones behave as usual.
        self.entries: dict[str, Entry] = {}
        self.attempts: dict[tuple[str, int], list[Entry]] = defaultdict(list)  # by name and occurrence, newest first
        self.code: dict[str, list[list[str]]] = {}  # the label and digest of each definition
        self.computations: dict[str, Computation] = {}  # by the ID of an entry without its number
        self.scopes: dict[str, dict[int, File]] = defaultdict(dict)  # see sharedfiles.py; a damaged line leaves a gap
        self.labels: dict[str, set[str]] = {UNLOADABLE: set(), UNREPEATABLE: set()}  # see runner.LESSON

        self._warn = warn
        self._offsets: dict[str, int] = {}  # how much of each worker's log has been read

        for path in (directory, self.root):
            os.makedirs(path, 0o700, exist_ok=True)
            check_private(path, os.stat(path))

        self._lock = self._acquire_lock(directory)
        try:
            self._read_earlier_runs()
        except BaseException:
            self.close()
            raise

        with suppress(OSError):  # `write` reports it
            os.mkdir(self.run_directory, 0o700)

    def _acquire_lock(self, directory: str) -> Any:
        lock = locket.lock_file(os.path.join(os.path.realpath(self.root), "lock"), timeout=0)
        try:
            lock.acquire()
        except locket.LockError:
            raise RuntimeError(f"another job is using {directory}; wait for it to finish, or use another directory") from None
        except OSError as error:  # some cluster file systems have no locks
            self._warn("lock", f"cannot lock {directory} ({error}); make sure that no other job uses it")
            return None
        return lock

    def _runs(self) -> list[str]:
        return [os.path.join(self.root, name) for name in sorted(os.listdir(self.root)) if _RUN.fullmatch(name)]

    def _read_earlier_runs(self) -> None:
        if newer := [name for name in os.listdir(self.root) if _ANY_RUN.fullmatch(name) and not _RUN.fullmatch(name)]:
            raise RuntimeError(f"{self.root} has results in a newer format ({newer[0]}); upgrade gdask, or delete it to start over")
        self.read_runs(self._runs())

    def read_runs(self, runs: list[str]) -> None:
        """Add the entries in the directories of some runs."""
        for run in filter(os.path.isdir, runs):
            check_private(run, os.stat(run))
            lines: dict[bytes, str] = {}
            for path in (os.path.join(run, name) for name in os.listdir(run) if name.endswith(".log") and _OWN_FILE.fullmatch(name)):
                try:
                    with open(path, "rb") as log:
                        check_private(path, os.fstat(log.fileno()))
                        lines.update(dict.fromkeys(log.read().split(b"\n"), path))
                except OSError as error:
                    self.report_damage(path, error)

            for line, path in lines.items():
                if fields := decode_line(line):
                    self._apply(run, *fields)
                elif line:
                    self.report_damage(path, "a line has the wrong checksum")

        self.attempts.clear()
        for entry in sorted(self.entries.values(), key=lambda entry: -entry.finished_at):
            self.attempts[entry.name, entry.occurrence].append(entry)

    def _apply(self, run: str, kind: str, key: str, *fields: Any) -> None:
        if kind == "code":
            self.code[key] = fields[0]
        elif kind == "computation":
            self.computations[key] = Computation(fields[0], 0 if is_version_1(run) else fields[1])
        elif kind == "scope":
            self.scopes[key].update(enumerate(fields[1], fields[0]))
        elif kind == "writing":
            self._entry(key).directory = run
            self._entry(key).writing.append(fields[0])
        elif kind in self.labels:
            self.labels[kind].add(key)
        elif kind == "superseded":
            self._entry(key).is_superseded = True
        elif kind == "task":
            entry = self._entry(key)
            entry.name, entry.occurrence, entry.code, entry.inputs = fields[:4]
            entry.undeclared = [tuple(name) for name in fields[4]] if fields[4:] else []
        elif kind == "result":
            self._add_result(self._entry(key), run, fields)

    def _entry(self, key: str) -> Entry:
        return self.entries.get(key) or self.entries.setdefault(key, Entry(key))

    def _add_result(self, entry: Entry, run: str, fields: tuple[Any, ...]) -> None:
        # A task that ran twice, as after the loss of a worker, may have dependents from either execution.
        entry.directory = run
        finished_at, files, external, value, seconds, classes = fields + (0.0, []) if is_version_1(run) else fields
        earlier_files = files
        if finished_at > entry.finished_at:
            earlier_files = entry.files
            entry.finished_at, entry.files, entry.value, entry.seconds = finished_at, files, value, seconds
        entry.files += [file for file in earlier_files if file[0] in (READ, KEPT)]
        entry.external += external
        entry.classes += map(tuple, classes)

    def computation_of(self, entry: Entry) -> Computation:
        """Return the computation that an entry belongs to."""
        return self.computations.get(entry.id.partition(".")[0]) or Computation("", 0)

    def report_damage(self, path: str, cause: object) -> None:
        """Warn that something stored cannot be used."""
        self._warn("damage", f"ignoring a damaged entry in {path} ({cause}); what it held is computed again if it is needed")

    def has_value(self, entry: Entry) -> bool:
        """Return whether an entry's value is stored and intact. This reads all of it."""
        if entry.value is None or "file" not in entry.value:
            return entry.value is not None

        path = os.path.join(entry.directory, entry.value["file"])
        try:
            with open(path, "rb") as file:
                check_value_file(file, entry.value)
            return True
        except FileNotFoundError:  # dropped, since nothing needed it
            pass
        except OSError as error:
            self.report_damage(path, error)
        return False

    def write(self, lines: list[tuple[Any, ...]]) -> None:
        """Add the client's lines to this run's logs."""
        data = b"".join(encode_line(*line) for line in lines)
        try:
            for name in _CLIENT_LOGS:
                append_lines(os.path.join(self.run_directory, name), data)
        except OSError as error:
            self._warn("write", f"cannot write to {self.root} ({error}); the job continues, but cannot resume these tasks")

    def new_values(self) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yield the entry ID and the value of each result that a worker has stored since the last call."""
        for name in os.listdir(self.run_directory):
            if not name.endswith(".log") or name in _CLIENT_LOGS:
                continue

            with open(os.path.join(self.run_directory, name), "rb") as log:
                log.seek(self._offsets.get(name, 0))
                data = log.read()

            complete, _, last = data.rpartition(b"\n")
            data = data if decode_line(last) else complete  # the worker may be writing the last line
            self._offsets[name] = self._offsets.get(name, 0) + len(data)
            if data:
                with suppress(OSError):  # on a full disk, dropping values matters more
                    append_lines(os.path.join(self.run_directory, _CLIENT_LOGS[1]), data)
            results = (fields for fields in map(decode_line, data.split(b"\n")) if fields and fields[0] == "result")
            yield from ((fields[1], fields[5]) for fields in results if fields[5])

    def delete(self) -> None:
        """Delete the files of all runs, and leave any others."""
        try:
            for run in self._runs():
                for name in sorted(filter(_OWN_FILE.fullmatch, os.listdir(run)), key=lambda name: name not in _CLIENT_LOGS):
                    os.unlink(os.path.join(run, name))
                with suppress(OSError):  # a cancelled task has just added a result, which is unusable without the client's logs
                    os.rmdir(run)
            for name in filter(MARKER.fullmatch, os.listdir(self.root)):
                os.unlink(os.path.join(self.root, name))
        except FileNotFoundError:  # the program has deleted the directory itself
            pass
        except OSError as error:
            self._warn("delete", f"cannot delete the stored results ({error}); delete {self.root}, or the next run reuses them")

        with suppress(OSError):
            os.unlink(os.path.join(self.root, "lock"))
            os.rmdir(self.root)

    def close(self) -> None:
        """Let another job use the directory."""
        if self._lock:
            self._lock.release()
