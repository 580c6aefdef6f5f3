"""Run a module with token authentication: `python -m gdask_token -m distributed.cli.dask_worker ...`."""

from __future__ import annotations

import runpy
import sys

if __name__ == "__main__":
    if len(sys.argv) < 3 or sys.argv[1] != "-m":
        sys.exit("usage: python -m gdask_token -m MODULE [ARGUMENT ...]")
    del sys.argv[:2]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
