"""Patterns in Git's syntax: those that Git ignores, and the settings under [tool.gdask]."""

from __future__ import annotations

import ast
import os
import re
import subprocess
import sys
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

_WILDCARDS = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
_PARTS = re.compile(r"\*\*/|\*\*$|\[[!^]?[^\]]+\]|\\?.")
_STRING = r""" "(?:[^"\\\n]|\\.)*" | '[^'\n]*' """


class Pattern:
    """A line of a .gitignore file in the directory `base`. With `contents`, it also matches what is in a matching directory."""

    def __init__(self, text: str, base: Path, contents: bool = False) -> None:
        self.text = text
        self.is_negated = text.startswith("!")
        text = text.removeprefix("!")
        self.is_literal = not re.search(r"[*?\[]", text)

        base_name = base.as_posix().rstrip("/") + "/"
        self.is_anchored = "/" in text.rstrip("/")
        anywhere = "" if self.is_anchored else "(?:.*/)?"
        name = text.removeprefix("./").strip("/")
        self.prefix = base_name + re.split(r"[*?\[]", name)[0]  # all that is known of the directories that lead to a match

        end = "/" if text.endswith("/") else "/?"
        if contents:
            end = f"(?:{end}|/.*)"
        self._regex = re.compile(re.escape(base_name) + anywhere + "".join(map(_translate, _PARTS.findall(name))) + end)

    def matches(self, name: str) -> bool:
        """Return whether an absolute path matches. It has forward slashes, and ends with one if it is a directory."""
        return self._regex.fullmatch(name) is not None


def _translate(part: str) -> str:
    if part.startswith("[") and len(part) > 1:
        return re.sub(r"^\[!", "[^", part)
    return _WILDCARDS.get(part) or re.escape(part[-1])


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
        except re.error:  # Git skips an invalid pattern too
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
    if sys.version_info >= (3, 11):
        import tomllib

        return tomllib.loads(text).get("tool", {}).get("gdask", {})
    return _parse_plain_table(text)


def _parse_plain_table(text: str) -> dict[str, Any]:
    """Parse the usual form of the table without tomllib, and refuse any other, since it might exclude something."""
    text = re.sub(rf"(?x) ({_STRING}) | \#.*", lambda found: found[1] or "", text)
    table = re.search(r"(?ms)^\s*\[tool\.gdask\]\s*$(.*?)(?=^\s*\[|\Z)", text)
    body = table[1] if table else ""
    assignment = re.compile(rf"(?x) ([\w-]+) \s*=\s* (\[ (?:{_STRING}|[\s,])* \] | true | false)")

    other_form = re.search(r"""(?m)^\s*(\[\s*)?tool\s*\.\s*["']?gdask\b"""
                           r"""|^\s*gdask(\.[\w-]+\s*=|\s*=\s*\{\s*(\w+clude|chdir|variables))""", text)
    if assignment.sub("", body).strip() or (other_form and not table):
        raise ValueError('on Python 3.10, write it as a [tool.gdask] table whose values are true, false or lists such as ["..."]')
    return {key: ast.literal_eval(value if value[0] == "[" else value.title()) for key, value in assignment.findall(body)}


def _read(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8-sig", errors="replace")
    except OSError:
        return ""
