"""List the files of a conda environment, whose packages and interpreter share libraries and can only move together."""

from __future__ import annotations

import glob
import json
import os
import re
import stat
import sys
import sysconfig
from collections.abc import Collection
from typing import Any

from gdask._code import installedpython
from gdask._code.installedfiles import Layers, is_hidden, read_text

# Bytecode, installers' settings and records, and activation scripts, which set environment variables.
_LEFT_OUT = re.compile(r"__pycache__/|^etc/conda/|^(pip\.conf|condarc|bin/gdask)$|\.dist-info/(direct_url\.json|INSTALLER|REQUESTED)$")


def site_directory() -> str | None:
    """Return the site directory of the conda environment that has this interpreter, if one does."""
    if not os.path.isdir(f"{sys.base_prefix}/conda-meta"):
        return None
    return os.path.realpath(f"{sys.base_prefix}/{installedpython.SITE}")


def is_needed(sites: Collection[str]) -> bool:
    """Return whether to send conda's packages. `sites` are the site directories in use."""
    directory = site_directory()
    if directory in sites and sys.platform != "linux":
        raise NotImplementedError(f'send="environment" can send the conda environment {sys.base_prefix} only from Linux; use send="code"')
    return directory is not None and sys.platform == "linux"


def add(layers: Layers, sites: Collection[str]) -> dict[str, Any]:
    """Add a layer for each conda package, and return the prefix that workers must replace and the files that have it."""
    root = os.path.realpath(sys.base_prefix)
    prefix = os.path.dirname(sysconfig.get_config_var("BINDIR"))  # as conda wrote it, perhaps with symlinks
    records = [json.loads(read_text(path)) for path in sorted(glob.glob(f"{glob.escape(root)}/conda-meta/*.json"))]

    # A virtual environment that only borrows the interpreter does not see conda's Python packages.
    borrowed = site_directory() not in sites
    if borrowed:
        records = _needed_by_python(records)

    rewrite = []
    for record in records:
        layer = f"{record['name']} {record['version']}"
        for version in re.findall(r"__glibc >=(2\.\d+)", " ".join(record.get("depends", ()))):
            layers.need_glibc(version, layer)

        rewritten = _rewritten_by_conda(record)
        for name in record.get("files", ()):
            if _LEFT_OUT.search(name) or (borrowed and name.startswith(installedpython.SITE)):
                continue
            if _add_file(layers, layer, root, name) and (name in rewritten or _is_script(root, name, prefix)):
                rewrite.append(name)

    return {"prefix": prefix, "files": sorted(rewrite)}


def _needed_by_python(records: list[dict[str, Any]]) -> list[dict[str, Any]]:
    unused = {record["name"]: record for record in records}
    pending = ["python"]
    while pending:
        record = unused.pop(pending.pop(), {})
        pending += [dependency.split()[0] for dependency in record.get("depends", ())]
    return [record for record in records if record["name"] not in unused]


def _rewritten_by_conda(record: dict[str, Any]) -> set[str]:
    """Return the files into which the prefix was written. Conda records their placeholder, and mamba only their new hash."""
    return {
        re.sub("^site-packages", installedpython.SITE, path["_path"])
        for path in record.get("paths_data", {}).get("paths", ())
        if "prefix_placeholder" in path or path.get("sha256_in_prefix", path.get("sha256")) != path.get("sha256")
    }


def _is_script(root: str, name: str, prefix: str) -> bool:
    return name.startswith("bin/") and re.match(f"#!.*\n?.*{re.escape(prefix)}/", read_text(f"{root}/{name}", 1024)) is not None


def _add_file(layers: Layers, layer: str, root: str, name: str) -> bool:
    """Add a file or symlink if it still exists, and return whether a regular file was added."""
    source = f"{root}/{name}"
    try:
        mode = os.lstat(source).st_mode
    except (FileNotFoundError, NotADirectoryError):
        return False

    if "/." in f"/{name}" and is_hidden(name):
        return False
    if not stat.S_ISLNK(mode):
        return stat.S_ISREG(mode) and layers.add(layer, name, source)

    link = os.readlink(source)
    target = os.path.normpath(os.path.join(os.path.dirname(source), link))
    if target.startswith(root + "/"):
        layers.add(layer, name, source, link=os.path.relpath(target, os.path.dirname(source)) if link[0] == "/" else link)
        return False
    return os.path.isfile(source) and layers.add(layer, name, os.path.realpath(source))  # conda can link to its cache instead of copying
