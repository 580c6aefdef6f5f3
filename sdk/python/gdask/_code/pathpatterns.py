"""Patterns in Git's syntax: those that Git ignores, and the settings under [tool.gdask].

`gdask up --send` runs this module in a Python that may lack this package's dependencies, so each has a substitute.
"""

from __future__ import annotations

import fnmatch
import importlib
import os
import re
import subprocess
import sys
import sysconfig
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

# Ends every glob and path. Otherwise pathspec also matches a directory's contents, and "!src" would undo "*.key" there.
_END = "\0"


class Pattern:
    """A line of a .gitignore file in the directory `base`. With `contents`, it also matches what is in a matching directory."""

    def __init__(self, text: str, base: Path, contents: bool = False) -> None:
        self.text = text
        self.is_negated = text.startswith("!")
        text = text.removeprefix("!")
        self.is_literal = not re.search(r"[*?\[]", text)

        self._base = base.as_posix().rstrip("/") + "/"
        self.is_anchored = "/" in text.rstrip("/")
        name = text.removeprefix("./").strip("/")
        self.prefix = self._base + re.split(r"[*?\[]", name)[0]  # all that is known of the directories that lead to a match

        glob = name if self.is_anchored else "**/" + name
        glob = re.sub(r"(?<=[^/])\*\*/", "*/**/", glob)  # "a**/b" spans directories too
        glob = re.sub(r"(?<!\\)\[(?!.*\])", r"\\[", glob)  # pathspec would drop a pattern with an unclosed bracket
        ends = ["/**/*" if contents or text.endswith("**") else "/"]
        if not text.endswith("/"):
            ends.append("")
        elif glob.split("/")[-1] == "**":  # only the directories below
            glob += "/*"
        self._matches = _compile([glob + end + _END for end in ends])

    def matches(self, name: str) -> bool:
        """Return whether an absolute path matches. It has forward slashes, and ends with one if it is a directory."""
        return name.startswith(self._base) and self._matches(name.removeprefix(self._base) + _END)


def _compile(globs: list[str]) -> Callable[[str], bool]:
    """Return a function that reports whether any of the globs matches a relative path."""
    with suppress(ImportError):
        from pathspec import GitIgnoreSpec

        return GitIgnoreSpec.from_lines("/" + glob for glob in globs).match_file

    plain = [re.sub(r"\\([*?\[])|\\(.)|\[\^", _for_fnmatch, glob).split("/") for glob in globs]
    return lambda name: any(_fnmatch(name.split("/"), parts) for parts in plain)


def _for_fnmatch(found: re.Match[str]) -> str:
    return f"[{found[1]}]" if found[1] else found[2] or "[!"


def _fnmatch(names: list[str], globs: list[str]) -> bool:
    if not names or not globs:
        return names == globs
    if globs[0] == "**":
        return _fnmatch(names, globs[1:]) or _fnmatch(names[1:], globs)
    return fnmatch.fnmatchcase(names[0], globs[0]) and _fnmatch(names[1:], globs[1:])


def match(patterns: list[Pattern], name: str) -> Pattern | None:
    """Return the pattern that selects a path. As in Git, the last one that matches decides."""
    last = next((pattern for pattern in reversed(patterns) if pattern.matches(name)), None)
    return None if last is None or last.is_negated else last


def ignored_in(directory: Path, file: str | Path = ".gitignore") -> list[Pattern]:
    """Return the patterns of an ignore file. Git itself is not asked, since a copy of a project may have no repository."""
    patterns = []
    for line in map(str.rstrip, _read(directory / file).splitlines()):
        try:
            if line and not line.startswith("#"):
                patterns.append(Pattern(line, directory))
        except (ValueError, re.error):  # Git skips an invalid pattern too
            continue
    return patterns


def ignored_above(directory: Path) -> list[Pattern]:
    """Return the patterns that a directory inherits from the user's settings, its repository and its parents."""
    top = _nearest(directory, ".git") or project_of(directory) or directory
    configured = re.search(r'(?im)^\s*excludesfile\s*=\s*"?([^"\n]+)', _read(Path(os.path.expanduser("~/.gitconfig"))))
    default = os.path.join(os.environ.get("XDG_CONFIG_HOME") or "~/.config", "git", "ignore")

    patterns = ignored_in(top, os.path.expanduser(configured[1].strip() if configured else default))
    patterns += ignored_in(top, ".git/info/exclude")
    for parent in reversed(directory.parents):
        if parent.is_relative_to(top):
            patterns += ignored_in(parent)

    name = directory.as_posix() + "/"
    if match(patterns, name):  # a pattern such as "*" says that the repository is about something else
        return [pattern for pattern in patterns if not pattern.matches(name)]
    return patterns


def project_of(directory: Path) -> Path | None:
    """Return the nearest directory with a pyproject.toml."""
    return _nearest(directory, "pyproject.toml")


def _nearest(directory: Path, name: str) -> Path | None:
    return next((parent for parent in (directory, *directory.parents) if os.path.exists(parent / name)), None)


@dataclass
class Settings:
    """The [tool.gdask] tables of a program's projects."""

    include: list[Pattern] = field(default_factory=list)
    exclude: list[Pattern] = field(default_factory=list)
    include_tracked: list[Path] = field(default_factory=list)  # the projects that set it
    chdir: bool | None = None  # from the first project that sets it
    variables: list[str] = field(default_factory=list)

    def excludes(self, file: Path) -> bool:
        """Return whether `exclude` matches a file."""
        return match(self.exclude, file.as_posix()) is not None


def settings(projects: Iterable[Path]) -> Settings:
    """Return the settings of projects. Raise ValueError if they are invalid."""
    found = Settings()
    for project in projects:
        file = project / "pyproject.toml"
        text = _read(file)
        try:
            table = _parse_table(text) if "gdask" in text else {}
            _check(table)
            found.include += [Pattern(item, project, contents=True) for item in table.get("include", ())]
            found.exclude += [Pattern(item, project, contents=True) for item in table.get("exclude", ())]
        except (ValueError, re.error) as error:
            raise ValueError(f"cannot read [tool.gdask] in {file}: {error}") from None

        found.variables += table.get("variables", ())
        if table.get("include-tracked"):
            found.include_tracked.append(project)
        if found.chdir is None:
            found.chdir = table.get("chdir")
    return found


def _check(table: dict[str, Any]) -> None:
    for key, value in table.items():
        if key in ("include-tracked", "chdir"):
            if not isinstance(value, bool):
                raise ValueError(f"got {key} = {value!r}; it must be true or false")
        elif key not in ("include", "exclude", "variables"):
            raise ValueError(f"got {key}; the keys are include, exclude, include-tracked, chdir and variables")
        elif not isinstance(value, list) or not all(isinstance(item, str) for item in value):
            raise ValueError(f'{key} must be a list of strings, as in {key} = ["a", "b"]')

    for number, name in enumerate(table.get("variables", ()), 1):
        if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name):  # it may hold a value, so the error does not quote it
            raise ValueError(f"item {number} of variables is not an environment variable's name; list names, without values or wildcards")


def tracked_in(project: Path) -> list[Path]:
    """Return the files that Git tracks in a directory. Raise OSError if Git cannot tell."""
    done = subprocess.run(["git", "ls-files", "-z", "--recurse-submodules"], cwd=project, capture_output=True, check=False)
    if done.returncode:
        raise OSError(os.fsdecode(done.stderr).partition("\n")[0])
    return [project / name for name in os.fsdecode(done.stdout).split("\0") if name]


def _parse_table(text: str) -> Any:
    path = sys.path
    wheels = sysconfig.get_config_var("WHEEL_PKG_DIR") or Path(sysconfig.get_path("stdlib"), "ensurepip", "_bundled")
    for name in ("tomllib", "tomli", "pip._vendor.tomli"):
        try:
            if name.startswith("pip."):  # an environment without pip still has the wheel that would install it
                sys.path = [*path, *map(str, Path(wheels).glob("pip-*.whl"))]
            return importlib.import_module(name).loads(text).get("tool", {}).get("gdask", {})
        except ImportError:
            continue
        finally:
            sys.path = path
    raise ValueError("Python 3.10 has no TOML parser; install the package tomli")


def _read(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8-sig", errors="replace")
    except OSError:
        return ""
