"""Describe what a client sends to the cluster. `python -m gdask.environment` lists it without sending anything."""

from __future__ import annotations

import argparse
import functools
import json
import os
import sys
import warnings
import zlib
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from gdask._code import coderoots, installedpackages, missedfiles, pathpatterns, projectcode

MODES = ("code", "environment")
LAYER_SIZE = 256_000  # bytes of code per layer, so that an edit sends little
MAX_CODE_LAYERS = 32  # each adds to the manifest
MAX_NAMED = 10  # files in one sentence of a warning

_GENERATED = "_version.py"  # build tools write it, so it is no surprise that Git ignores it


def describe(send: str) -> dict[str, Any]:
    """Return the spec of this program's environment, which `gdask environment pack` reads, and warn about its files."""
    spec, code = describe_quietly(send)
    for message in code.warnings:
        warnings.warn(message, stacklevel=1)  # the caller is a thread pool
    return spec


def describe_quietly(send: str) -> tuple[dict[str, Any], projectcode.Code]:
    """Return the spec and the selected files. A warning's text stays the same for as long as its cause does."""
    loaded = coderoots.loaded_files()
    script = loaded.pop("__main__", None)
    loaded.pop("__mp_main__", None)
    path = [entry for entry in sys.path if isinstance(entry, str)]

    code = projectcode.select(path, script, list(loaded.values()), loaded)
    spec = _spec(send, code, os.path.dirname(script) if script and "ipykernel" not in loaded else "")
    return spec, code


def _spec(send: str, code: projectcode.Code, directory: str) -> dict[str, Any]:
    """Return the spec, and add the warnings about doubtful and missing files to `code`."""
    if send not in MODES:
        raise ValueError(f'send must be "code" or "environment", got {send!r}')

    start = Path(directory).resolve()
    project = pathpatterns.project_of(start) or start
    name = project.name or "project"
    python, layers = installedpackages.describe(send, code.withheld)
    spec = {"send": send, "name": name, "python": python, "path": code.path, "layers": [*_code_layers(code), *layers]}
    if code.directory is not None:
        spec["directory"] = code.directory
    if code.settings.variables:
        spec["variables"] = {name: _variable(name) for name in sorted(code.settings.variables)}

    code.warnings += missedfiles.describe(code)
    if doubts := " ".join(_doubts(code, code.withheld)):
        code.warnings.append(doubts)

    nearby = [file for file in code.included if file.is_relative_to(project) or file.is_relative_to(Path.cwd())]
    if nearby and code.settings.chdir is None:
        code.warnings.append(
            f"Tasks run in the worker's directory, so they cannot open included files by relative path: {_names(nearby, 3)}. "
            "To run them in the sent code, add chdir = true under [tool.gdask] in pyproject.toml. To silence this, add chdir = false."
        )
    return spec


def _variable(name: str) -> str | None:
    value = os.environ.get(name)
    if value and value != value.encode(errors="replace").decode():
        raise ValueError(f"the environment variable {name} is not valid UTF-8; encode it, or remove it from variables under [tool.gdask]")
    return value


def _doubts(code: projectcode.Code, installed: list[Path]) -> Iterator[str]:
    """Yield sentences about the files that are sent although they may be private, and those that tasks may miss."""
    own = Path(__file__).resolve().parent  # sent if gdask is an editable package
    secret = [path for path, note in code.notes.items() if note.startswith(projectcode.SECRET) and own not in path.parents]
    if secret:
        yield f"Sent because they are imported, although they may hold secrets: {_names(secret)}."

    ignored = [path for path, note in code.notes.items() if note.startswith(projectcode.IGNORED) and path.name != _GENERATED]
    if ignored:
        yield f"Sent because they are imported, although Git ignores them: {_names(ignored)}."

    resources = [path for path, reason in code.left_out.items() if reason == projectcode.SECRET and path.suffix != ".py"]
    if resources:
        yield f"Not sent, because they may hold secrets: {_names(resources)}."
    if secret or ignored or resources:
        yield "To decide, name each file without wildcards in include or exclude under [tool.gdask] in pyproject.toml."

    if installed:
        yield f"Files of installed packages that are not sent, because their names suggest secrets: {_names(installed)}."
        yield "If tasks need them, install their package with `pip install -e` and name them in include, or give them to the workers."


def _names(paths: list[Path], limit: int = MAX_NAMED) -> str:
    more = f" and {len(paths) - limit:,} more" if len(paths) > limit else ""
    return ", ".join(map(str, sorted(paths)[:limit])) + more


def _code_layers(code: projectcode.Code) -> list[dict[str, Any]]:
    """Divide the files among layers by a hash of their names, so that changing, adding or removing one affects one layer."""
    size = sum(size for size in code.sizes.values() if size <= LAYER_SIZE)
    count = min(1 << (size // LAYER_SIZE).bit_length(), MAX_CODE_LAYERS)

    resolve = functools.cache(os.path.realpath)  # of directories, which is much faster than that of each file
    layers = defaultdict(list)
    for name, source in sorted(code.files.items()):
        number = zlib.crc32(name.encode()) % count + 1
        layer = "code, large files" if code.sizes[name] > LAYER_SIZE else f"code {number}"
        directory, base = os.path.split(source)
        layers[layer].append([name, os.path.realpath(source) if os.path.islink(source) else os.path.join(resolve(directory), base)])
    return [{"name": name, "role": "code", "files": files} for name, files in sorted(layers.items())]


def main() -> None:
    """Run the command."""
    parser = argparse.ArgumentParser(prog="python -m gdask.environment", description="List the files that a client would send.")
    parser.add_argument("script", nargs="?", metavar="SCRIPT", help="the program; by default, one in the working directory")
    parser.add_argument("--send", choices=MODES, default="code", help="what the client sends (default: code)")
    parser.add_argument("--left-out", action="store_true", help="also list what is not sent, with the reason")
    parser.add_argument("--spec", action="store_true", help="print every file as JSON, including those of packages")
    options = parser.parse_args()
    if options.script and not os.path.exists(options.script):
        parser.error(f"{options.script} does not exist")

    start = os.path.realpath(options.script or ".")
    script = None if os.path.isdir(start) else start
    directory = os.path.dirname(start) if script else start
    others = sys.path[1:] if sys.path[0] == os.getcwd() else sys.path  # `python -m` adds the working directory
    sys.path[:] = [directory, *filter(None, others)]

    try:
        code = _select(script)
        spec = _spec(options.send, code, directory)
    except (ValueError, OSError, RuntimeError) as error:
        sys.exit(str(error))

    for message in code.warnings:
        print(f"warning: {message}", file=sys.stderr)
    if options.spec:
        print(json.dumps(spec))
    else:
        _print_listing(spec, code, options.left_out)


def _select(script: str | None) -> projectcode.Code:
    if request := os.environ.get("GDASK_PYTHON_WORKER_CLASS_MODULES"):  # see core/cluster/send.go
        directory, files = json.loads(request)
        os.chdir(directory)
        return projectcode.select_classes(directory, files)

    code = projectcode.select(sys.path, script, [])
    if script is None or script.endswith(".ipynb"):  # the program may import any of the files
        code = projectcode.select(sys.path, None, [str(file) for file in code.files.values()])
    return code


def _print_listing(spec: dict[str, Any], code: projectcode.Code, left_out: bool) -> None:
    def shown(path: Path) -> str:
        text = str(path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path)
        return text if text.isprintable() else ascii(text)

    for name, source in sorted(code.files.items()):
        note = f"  ({code.notes[source]})" if source in code.notes else ""
        print(f"{code.sizes[name]:>13,}  {shown(source)}{note}")

    sizes = list(code.sizes.values())
    for layer in spec["layers"]:
        if layer["role"] != "code":
            found = [os.lstat(source).st_size for _, source, *_ in layer["files"]]
            print(f"{sum(found):>13,}  {layer['name']} ({layer['role']}, {len(found):,} files)")
            sizes += found
    print(f"{sum(sizes):>13,}  bytes in {len(sizes):,} files would be sent, before compression")
    if "directory" in spec:
        print(f"Tasks would run in their copy of {Path.cwd()}.")
    if "variables" in spec:
        print(f"Tasks would get these environment variables: {', '.join(spec['variables'])}.")

    if left_out:
        for path, reason in sorted(code.left_out.items()):
            print(f"{'left out':>13}  {shown(path)}  ({reason})")
    elif code.left_out:
        print(f"Add --left-out to list the {len(code.left_out):,} files and directories that are not sent.")


if __name__ == "__main__":
    main()
