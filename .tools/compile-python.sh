#!/bin/bash
# Compiles the modules that tests import into the environment of a Python.
#   compile-python.sh PYTHON
# pip would take a minute for all modules. Without any, each process takes seconds to start where PYTHONDONTWRITEBYTECODE is set.
set -euo pipefail
PYTHONDONTWRITEBYTECODE='' "$1" -I - <<'END'
import contextlib
import importlib

for name in """
    distributed.cli.dask_worker distributed.cli.dask_scheduler distributed.dashboard.scheduler distributed.shuffle
    dask.array dask.bag dask.dataframe pyarrow.parquet cryptography.x509 grpc pytest sklearn.ensemble ipykernel.kernelapp
    gdask.client gdask.localcluster
""".split():
    with contextlib.suppress(ImportError):  # not each environment has all of them
        importlib.import_module(name)
END
