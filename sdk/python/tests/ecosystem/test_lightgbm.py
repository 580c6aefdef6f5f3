"""Distributed LightGBM training and prediction, compared with a single process."""

from __future__ import annotations

import dask.array as da
import lightgbm
import numpy as np

import gdask


def test_training_on_both_workers(client: gdask.Client, samples: tuple[np.ndarray, np.ndarray], monkeypatch) -> None:
    x, y = samples
    # LightGBM starts from the mean of the workers' averages, which depends on where the rows are.
    parameters = {"n_estimators": 10, "num_leaves": 8, "boost_from_average": False, "verbose": -1}

    def spread(values: np.ndarray) -> da.Array:
        halves = zip(np.split(values, 2), client.nthreads())
        return da.concatenate([da.from_delayed(client.scatter(half, workers=worker), half.shape, half.dtype) for half, worker in halves])

    # LightGBM trains where its own tasks have put the parts. Inputs this small go to whichever worker is free first.
    def compute_on_each_worker(parts: list) -> list:
        return [gdask.Client.compute(client, part, workers=[worker]) for part, worker in zip(parts, client.nthreads(), strict=True)]

    features = spread(x)
    with monkeypatch.context() as patch:
        patch.setattr(client, "compute", compute_on_each_worker)
        model = lightgbm.DaskLGBMRegressor(client=client, **parameters).fit(features, spread(y))

    serial = lightgbm.LGBMRegressor(n_jobs=1, **parameters).fit(x, y)
    assert model.booster_.params["num_machines"] == 2
    np.testing.assert_allclose(model.predict(features).compute(), serial.predict(x), atol=1e-3)
