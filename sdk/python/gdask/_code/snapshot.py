"""One version of what a program sends: its modules as it has loaded them, and its other files as they are on disk."""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from gdask import environment
from gdask._code import loadedcode, pathpatterns, projectcode, tracebacks
from gdask_compat import importedcode


class Snapshot:
    """The spec of an environment, and the state of the files that it was made from."""

    def __init__(self, mode: str, earlier: Snapshot | None = None) -> None:
        """Describe the program. Installed packages take long, so they are taken from `earlier` unless some have changed."""
        self.mode = mode
        self.packages = _installed() if mode == "environment" else set()

        if earlier and earlier.packages == self.packages:
            self.spec, code = environment.describe_quietly("code")
            self.spec["layers"] += [layer for layer in earlier.spec["layers"] if layer["role"] != "code"]
            self.spec.update(send=mode, python=earlier.spec["python"])
        else:
            self.spec, code = environment.describe_quietly(mode)

        tracebacks.remember(self.spec)
        files = [entry for layer in self.spec["layers"] if layer["role"] == "code" for entry in layer["files"]]
        self.stamps = {source: loadedcode.stamp_of(source) for _, source in files}  # by real path
        loadedcode.program.follow(self.stamps)
        self.sources = {version.file: version for version in loadedcode.program.versions()}

        self._resources = {source: stamp for source, stamp in self.stamps.items() if not source.endswith(".py")}
        for project in (pathpatterns.project_of(Path.cwd()) or Path.cwd(), *code.bases):  # each has settings, or may get them
            self._resources[str(project / "pyproject.toml")] = loadedcode.stamp_of(str(project / "pyproject.toml"))

        self.warnings = code.warnings
        self._settings = code.settings
        self._listings = {directory: _listing(directory) for directory in set(map(os.path.dirname, code.files.values()))}
        self._variables: dict[str, str | None] = self.spec.get("variables", {})
        self._directory = os.getcwd() if "directory" in self.spec else ""

        self._copies: tempfile.TemporaryDirectory[str] | None = None  # removed with the snapshot
        for entry in files:
            loaded = self.sources.get(entry[1])
            if loaded and loaded.stamp != self.stamps[entry[1]]:
                entry[1] = self._copy(loaded)

        if unknown := [version.name for version in loadedcode.program.unknown() if version.file in self.stamps]:
            self.warnings.append(
                f"{', '.join(unknown)} changed after this program imported it, so workers get newer code than the program runs; "
                "reload it with importlib.reload, or restart the program")

        for user, edited, names in loadedcode.program.outdated_copies():
            self.warnings.append(
                f"Results may differ from this program's: its module {user} still uses the earlier {', '.join(sorted(names))} of {edited}, "
                f"while tasks use the edited code. To update the program, call importlib.reload on {user}")

    def _copy(self, version: loadedcode.Version) -> str:
        """Return a file with a version that its own file no longer has."""
        self._copies = self._copies or tempfile.TemporaryDirectory(prefix="gdask-loaded-")
        path = os.path.join(self._copies.name, f"{version.name}.py")
        with open(path, "wb") as file:
            file.write(version.source)

        if os.path.exists(version.file):  # the mode is part of an environment's identity
            os.chmod(path, os.stat(version.file).st_mode | 0o600)
        return path

    def lacks(self, version: loadedcode.Version) -> bool:
        """Return whether tasks would run another version of a module."""
        if known := self.sources.get(version.file):
            return known.source != version.source
        return self.stamps.get(version.file) != version.stamp

    def lacks_package(self, metadata: str) -> bool:
        """Return whether a package should be sent, but was installed later."""
        return self.mode == "environment" and os.path.basename(metadata) not in self.packages

    def lacks_settings(self) -> bool:
        """Return whether the program has changed its working directory or an environment variable, and sends that."""
        if self._directory and os.getcwd() != self._directory:
            return True
        return bool(self._variables) and any(os.environ.get(name) != value for name, value in self._variables.items())

    def edited_resources(self) -> Iterator[str]:
        """Yield the files other than modules that have changed or are new, once for each edit."""
        for file, stamp in self._resources.items():
            if (current := loadedcode.stamp_of(file)) != stamp:
                self._resources[file] = current
                yield file

        for directory, (stamp, names) in self._listings.items():
            if loadedcode.stamp_of(directory) != stamp:
                self._listings[directory] = _, current_names = _listing(directory)
                added = (Path(directory, name) for name in sorted(current_names - names))
                yield from (str(path) for path in added if self._selects(path, "__init__.py" in current_names))

    def _selects(self, path: Path, in_package: bool) -> bool:
        if path.suffix == ".py" or path.name.startswith((".", "__pycache__")) or self._settings.excludes(path):
            return False
        return bool(pathpatterns.match(self._settings.include, path.as_posix())) or projectcode.is_code(path.name, in_package)


def _listing(directory: str) -> tuple[loadedcode.Stamp, set[str]]:
    stamp = loadedcode.stamp_of(directory)
    with suppress(OSError):
        return stamp, set(os.listdir(directory))
    return stamp, set()


def _installed() -> set[str]:
    """Return the names of the installed packages' metadata directories, which include their versions."""
    found: list[Any] = [one for entry in sys.path if isinstance(entry, str) for one in importedcode.distributions_in(entry).values()]
    return {os.path.basename(one.metadata) for one in found}
