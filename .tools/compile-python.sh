#!/bin/bash
# Byte-compiles the modules that tests import, in the environment of the given interpreter.
#   compile-python.sh PYTHON
# pip would take a minute to compile everything. With nothing compiled and PYTHONDONTWRITEBYTECODE
# set, every process takes seconds to start.
set -euo pipefail
PYTHONDONTWRITEBYTECODE='' "$1" -I - <<'END'
import contextlib
import importlib

for name in """
    distributed.cli.dask_worker distributed.cli.dask_scheduler distributed.dashboard.scheduler distributed.shuffle
    dask.array dask.bag dask.dataframe pyarrow.parquet cryptography.x509 grpc pytest sklearn.ensemble ipykernel.kernelapp
    gdask.client gdask._fast.shortcalls gdask.localcluster
""".split():
    with contextlib.suppress(ImportError):  # not every environment has all of them
        importlib.import_module(name)
END
