"""The files that import gdask_autoload when Python starts."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[2]

PROGRAM = """
import site, sys
site.addsitedir(sys.argv[1])
site.addsitedir(sys.argv[1])
print(sum(type(finder).__module__ == "gdask_autoload" for finder in sys.meta_path))
"""


@pytest.mark.parametrize("suffixes", [(".pth", ".start"), (".start",)])
def test_hook_is_installed_once(tmp_path: Path, suffixes: tuple[str, ...]) -> None:
    if ".pth" not in suffixes and sys.version_info < (3, 15):
        pytest.skip("Python reads .start files since 3.15")
    for suffix in (".py", *suffixes):
        shutil.copy(SOURCE / f"gdask_autoload{suffix}", tmp_path)

    done = subprocess.run([sys.executable, "-IS", "-Werror", "-c", PROGRAM, tmp_path], capture_output=True, text=True, check=True)
    assert (done.stdout, done.stderr) == ("1\n", "")
