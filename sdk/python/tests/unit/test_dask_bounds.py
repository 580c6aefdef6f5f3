"""Installing gdask selects only tested Dask releases, and `make dask-upgrade` keeps it so."""

import contextlib
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from hatchling.metadata.core import load_toml
from packaging.requirements import Requirement

from gdask_compat.table import NEWEST, OLDEST, release_numbers

ROOT = Path(__file__).parents[4]


def check_bounds(root: Path, newest: str) -> None:
    project = load_toml(str(root / "sdk/python/pyproject.toml"))["project"]
    year, month, patch = release_numbers(newest)
    assert {"dask", "distributed"} <= {Requirement(text).name for text in project["dependencies"]}

    for group in [project["dependencies"], *project["optional-dependencies"].values()]:
        for requirement in map(Requirement, group):
            if requirement.name in ("dask", "distributed"):
                assert requirement.specifier == f">={OLDEST},<{year}.{month}.{patch + 1}", requirement


def test_bounds_match_tested_releases() -> None:
    check_bounds(ROOT, NEWEST)


@pytest.mark.parametrize("target", ["passes", "fails"])
def test_upgrade_is_kept_only_if_tests_pass(target: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(ROOT / ".tools")
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    import dask_upgrade

    monkeypatch.setattr(dask_upgrade, "releases_after", lambda _: ["2099.1.0", "2099.2.0", "2099.3.0"])
    monkeypatch.chdir(tmp_path)
    files = [*dask_upgrade.PINNED, dask_upgrade.FINGERPRINTING, dask_upgrade.RECORDED]
    for file in files:
        file.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / file, file)
    make = ["sh", "-c", f'echo >{dask_upgrade.RECORDED}; echo; echo "2099.1.0: nothing"; test "$0" != fails']

    with pytest.raises(subprocess.CalledProcessError) if target == "fails" else contextlib.nullcontext():
        dask_upgrade.upgrade("2099.2.0", [target], make)

    changed = [file for file in files if file.read_bytes() != (ROOT / file).read_bytes()]
    if target == "fails":
        assert changed == []
    else:
        assert changed == files
        check_bounds(tmp_path, "2099.2.0")
        assert re.findall(r"2099[\d.]+", dask_upgrade.FINGERPRINTING.read_text()) == ["2099.1.0", "2099.2.0"]
