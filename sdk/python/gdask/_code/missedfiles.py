"""Name the files that are not sent although tasks may read them, since code often falls back to a default if a file is missing."""

from __future__ import annotations

import json
import os
import re
from collections import defaultdict
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

from gdask._code import coderoots, pathpatterns, projectcode, secretfiles

MAX_PATTERNS = 10  # in one warning

_CONFIGURATION = re.compile(r".*\.(ini|cfg|conf|toml|ya?ml|json|properties|env)|\.env(\..*)?")
_CONFIGURATION_DIRECTORY = re.compile(r"conf|configs?|configuration|settings")
_NEVER_READ = re.compile(  # documents, sources and build products, and the files of packaging and other tools
    r"(?i)(readme|notice|authors|changelog|changes|contributing)(\.(md|rst|txt))?|(licen[cs]e|copying)([-.]\w+)?(?<!csv)"
    r"|makefile|dockerfile|meson\.build|.*(\.(pyc?|ipynb|pyx|pxd|pxi|c|cc|cpp|h|hpp|f|f90|go|rs|o|a|in|tp|log|orig|bak)|~)"
    r"|\.(?!env(\.|$)).*|\.env\.(example|sample|template)"
)
_TOOL = re.compile(
    r"(?i)(pyproject|setup|tox|pytest|mypy|ruff|ty|pyrightconfig|uv|poetry|pdm|hatch|pixi|pylock|conda|cargo|cmake\w*|gdask"
    r"|mkdocs|readthedocs|codecov|asv|towncrier|package|tsconfig|renovate|(docker-)?compose|azure-pipelines|appveyor|taskfile)([-.].*)?\.\w+"
    r"|(environment.*|meta)\.ya?ml"
)


def describe(code: projectcode.Code) -> Iterator[str]:
    """Yield warnings. Files that may hold secrets are marked in `code.left_out` instead, so that no suggested line sends them."""
    sent = set(code.files.values())
    groups: dict[Path, dict[tuple[Path, str], list[Path]]] = defaultdict(lambda: defaultdict(list))
    private: dict[Path, list[Path]] = defaultdict(list)

    for file, package in sorted(dict(_candidates(code)).items()):
        if file in sent or code.left_out.get(file) == projectcode.SECRET or code.settings.excludes(file):
            continue

        project = pathpatterns.project_of(file.parent) or next(filter(file.is_relative_to, code.bases), file.parent)
        content = secretfiles.inspect(file, file.relative_to(project).as_posix())
        if file.name.startswith(".") or content.is_key:
            private[project].append(file)
        elif content.is_secret:
            code.left_out[file] = projectcode.SECRET
        else:
            groups[project][package or file, file.suffix].append(file)

    for project, files in groups.items():
        patterns = [pattern for group in files.values() for pattern in _patterns(group, project, sent)]
        more = f" ({len(patterns) - MAX_PATTERNS:,} more patterns follow these)" if len(patterns) > MAX_PATTERNS else ""
        yield (
            f"Tasks will not find some files that are in or beside your code. "
            f"To send them, add include = {_toml(patterns)}{more} under [tool.gdask] in {project / 'pyproject.toml'}. "
            "To silence this, list them in exclude instead."
        )

    for project, group in private.items():
        yield (
            'Keys and .env files are never sent. To give tasks environment variables, add variables = ["NAME"] under [tool.gdask] in '
            f"{project / 'pyproject.toml'}. To silence this, add exclude = {_toml([_literal(file, project) for file in group])}."
        )


def _candidates(code: projectcode.Code) -> Iterator[tuple[Path, Path | None]]:
    """Yield the small files that code may read, each with its package if it is in one."""
    for base in code.bases:
        for entry in coderoots.first_entries(base, 10 * projectcode.MAX_LISTED):
            files = _small_files(entry) if _CONFIGURATION_DIRECTORY.fullmatch(entry.name) or entry.is_file() else ()
            for file in files:
                if _CONFIGURATION.fullmatch(file.name) and not (file == entry and _TOOL.fullmatch(file.name)):
                    yield file, None if file == entry else entry

    if code.directory is not None:  # tasks run in a copy of it
        for entry in coderoots.first_entries(Path.cwd(), 10 * projectcode.MAX_LISTED):
            if entry.is_file() and not _TOOL.fullmatch(entry.name):
                yield from ((file, None) for file in _small_files(entry))

    for path, package in code.missed.items():
        yield from ((file, package) for file in _small_files(path))


def _small_files(path: Path) -> Iterator[Path]:
    """Yield a file, or the first files in a directory."""
    pending = [path]
    for entry in islice(pending, 10 * projectcode.MAX_LISTED):  # the list grows meanwhile
        if _NEVER_READ.fullmatch(entry.name) or entry.is_symlink() or not os.access(entry, os.R_OK):
            continue
        if entry.is_file() and entry.stat().st_size <= projectcode.MAX_RESOURCE:
            yield entry
        elif not os.path.exists(entry / "pyvenv.cfg"):
            pending += coderoots.first_entries(entry, projectcode.MAX_LISTED)


def _patterns(files: list[Path], project: Path, sent: set[Path]) -> list[str]:
    """Return patterns for files with one suffix. They match nothing that is sent, so that they are safe in `exclude`."""
    if len(files) > 1 and files[0].suffix:
        parent = Path(os.path.commonpath(files))
        depth = "" if all(file.parent == parent for file in files) else "**/"
        if not any(file.suffix == files[0].suffix and file.is_relative_to(parent) for file in sent):
            return [f"{_literal(parent, project).rstrip('/')}/{depth}*{files[0].suffix}"]
    return [_literal(file, project) for file in files]


def _literal(path: Path, project: Path) -> str:
    return "/" + re.sub(r"[*?\[\\]", r"\\\g<0>", "/".join(path.relative_to(project).parts))


def _toml(patterns: list[str]) -> str:
    return json.dumps(patterns[:MAX_PATTERNS], ensure_ascii=False)
