"""joblib's Dask backend and scikit-learn, compared with serial runs."""

from __future__ import annotations

import os

import joblib
import numpy as np
import pytest
from sklearn.ensemble import RandomForestRegressor
from sklearn.model_selection import GridSearchCV

import gdask


def test_parallel_with_scattered_data(client: gdask.Client) -> None:
    table = np.arange(200_000.0).reshape(20, -1)
    with joblib.parallel_config(backend="dask", scatter=[table]):
        results = joblib.Parallel()(joblib.delayed(lambda t, i: (t[i].sum(), os.getpid()))(table, i) for i in range(20))
    assert [total for total, _ in results] == list(table.sum(axis=1))
    assert {pid for _, pid in results} <= set(client.run(os.getpid).values())


def test_grid_search_nested_parallelism(client: gdask.Client, samples: tuple[np.ndarray, np.ndarray]) -> None:
    def search(jobs: int) -> GridSearchCV:
        forest = RandomForestRegressor(n_estimators=4, random_state=0, n_jobs=jobs)
        return GridSearchCV(forest, {"max_depth": [2, 4, 6]}, cv=3, n_jobs=jobs, error_score="raise").fit(*samples)

    with joblib.parallel_config(backend="dask"):
        parallel = search(-1)
    serial = search(1)
    assert parallel.best_params_ == serial.best_params_
    np.testing.assert_allclose(parallel.cv_results_["mean_test_score"], serial.cv_results_["mean_test_score"])


def test_task_that_never_runs_raises(client: gdask.Client) -> None:
    failed = client.submit(divmod, 1, 0)
    with joblib.parallel_config(backend="dask"), pytest.raises(ZeroDivisionError):
        joblib.Parallel(timeout=60)([joblib.delayed(abs)(failed)])
