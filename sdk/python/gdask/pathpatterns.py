"""Patterns in Git's syntax: those that Git ignores, and `include` and `exclude` under [tool.gdask]."""

from __future__ import annotations

import ast
import os
import re
import sys
from collections.abc import Iterable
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
        anywhere = "" if "/" in text.rstrip("/") else "(?:.*/)?"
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


def settings(projects: Iterable[Path]) -> tuple[list[Pattern], list[Pattern]]:
    """Return the `include` and `exclude` patterns of projects. Raise ValueError if they are invalid."""
    found: dict[str, list[Pattern]] = {"include": [], "exclude": []}
    for project in projects:
        file = project / "pyproject.toml"
        text = _read(file)
        try:
            for key, value in (_parse_table(text) if "gdask" in text else {}).items():
                if key not in found or not isinstance(value, list) or not all(isinstance(item, str) for item in value):
                    raise ValueError(f"got {key} = {value!r}; the keys are include and exclude, each a list of patterns")
                found[key] += [Pattern(item, project, contents=True) for item in value]
        except (ValueError, re.error) as error:
            raise ValueError(f"cannot read [tool.gdask] in {file}: {error}") from None
    return found["include"], found["exclude"]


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
    assignment = re.compile(rf"(?x) (\w+) \s*=\s* (\[ (?:{_STRING}|[\s,])* \])")

    other_form = re.search(r"""(?m)^\s*(\[\s*)?tool\s*\.\s*["']?gdask\b|^\s*gdask(\.\w+\s*=|\s*=\s*\{\s*(in|ex)clude)""", text)
    if assignment.sub("", body).strip() or (other_form and not table):
        raise ValueError('on Python 3.10, write it as a [tool.gdask] table with only include = ["..."] and exclude = ["..."]')
    return {key: ast.literal_eval(value) for key, value in assignment.findall(body)}


def _read(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8-sig", errors="replace")
    except OSError:
        return ""
