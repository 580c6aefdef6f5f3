"""Distributed XGBoost training and prediction, compared with a single process."""

from __future__ import annotations

import dask.array as da
import dask.dataframe as dd
import numpy as np
import pandas as pd
import xgboost
import xgboost.dask

import gdask


def test_training_on_arrays(client: gdask.Client, samples: tuple[np.ndarray, np.ndarray]) -> None:
    x, y = samples
    parameters = {"tree_method": "hist", "max_depth": 3, "nthread": 1}
    features = da.from_array(x, chunks=(500, -1))
    matrix = xgboost.dask.DaskDMatrix(client, features, da.from_array(y, chunks=500))
    model = xgboost.dask.train(client, parameters, matrix, num_boost_round=10)
    serial = xgboost.train(parameters, xgboost.DMatrix(x, y), num_boost_round=10)
    np.testing.assert_allclose(xgboost.dask.predict(client, model, features).compute(), serial.inplace_predict(x), atol=1e-3)


def test_classifier_on_dataframes(client: gdask.Client, samples: tuple[np.ndarray, np.ndarray]) -> None:
    x, y = pd.DataFrame(samples[0], columns=list("abcde")), pd.Series(samples[1] > 0, dtype=int)
    features = dd.from_pandas(x, npartitions=8)
    model = xgboost.dask.DaskXGBClassifier(n_estimators=10, max_depth=3).fit(features, dd.from_pandas(y, npartitions=8))
    serial = xgboost.XGBClassifier(n_estimators=10, max_depth=3, n_jobs=1).fit(x, y)
    np.testing.assert_allclose(model.predict_proba(features).compute(), serial.predict_proba(x), atol=1e-3)
