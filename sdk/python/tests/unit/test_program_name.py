import os
import subprocess
import sys

import pytest


@pytest.mark.parametrize("args, name", [(["train.py"], "train.py"), (["-m", "train"], "train")])
def test_program_name_from_script(tmp_path, args, name):
    (tmp_path / "train.py").write_text("from gdask._adapter import weight\nprint(weight.describe_program())")
    env = {**os.environ, "LOGNAME": "ada", "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))}
    out = subprocess.check_output([sys.executable, *args], cwd=tmp_path, env=env, text=True)
    assert out.startswith(f"{name} (process ") and " of ada@" in out
