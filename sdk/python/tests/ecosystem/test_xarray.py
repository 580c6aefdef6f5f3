"""xarray on Dask arrays, compared with the same operations in memory."""

from __future__ import annotations

import pathlib
from collections.abc import Callable

import numpy as np
import pandas as pd
import pytest
import xarray as xr

import gdask

OPERATIONS: dict[str, Callable[[xr.Dataset], xr.Dataset]] = {
    "groupby": lambda d: d.groupby("time.month") - d.groupby("time.month").mean(),
    "resample": lambda d: d.resample(time="QS").max(),
    "rolling": lambda d: d.rolling(time=7, center=True).mean(),
    "weighted": lambda d: d.weighted(d.station + 1).mean("station"),
    "apply_ufunc": lambda d: xr.apply_ufunc(np.tanh, d, dask="parallelized", output_dtypes=[float]),
    "map_blocks": lambda d: d.map_blocks(lambda block: block * block.station),
}


@pytest.fixture
def weather() -> xr.Dataset:
    values = np.random.default_rng(0).normal(size=(365, 12))
    coordinates = {"time": pd.date_range("2025-01-01", periods=365), "station": range(12)}
    return xr.Dataset({"temperature": (("time", "station"), values)}, coordinates)


@pytest.mark.parametrize("name", OPERATIONS)
def test_operation_matches_numpy(client: gdask.Client, weather: xr.Dataset, name: str) -> None:
    lazy = OPERATIONS[name](weather.chunk(time=100, station=6).persist())
    assert lazy.chunks
    xr.testing.assert_allclose(lazy.compute(), OPERATIONS[name](weather))


def test_netcdf_parallel_read(client: gdask.Client, weather: xr.Dataset, tmp_path: pathlib.Path) -> None:
    for quarter, part in weather.groupby("time.quarter"):
        part.to_netcdf(tmp_path / f"{quarter}.nc", engine="scipy")
    with xr.open_mfdataset(sorted(tmp_path.iterdir()), engine="scipy", parallel=True) as files:
        xr.testing.assert_allclose(files.std("time").compute(), weather.std("time"))


@pytest.mark.parametrize("writer", ["netcdf", "zarr", "mean"])
def test_resumed_job(writer: str, client: gdask.Client, tmp_path: pathlib.Path) -> None:
    for day in range(6):
        xr.Dataset({"t": (("time", "x"), np.full((1, 4), day))}, coords={"time": [day]}).to_netcdf(tmp_path / f"in{day}.nc")
    log = tmp_path / "executions.log"

    def double(block: np.ndarray) -> np.ndarray:
        with open(log, "a") as file:
            file.write(".")
            file.flush()
            if file.tell() == 6:
                raise ValueError("bad day")
        return block * 2

    def job() -> float:
        with gdask.resumable(tmp_path / "progress", reuse=[double]), xr.open_mfdataset(str(tmp_path / "in*.nc")) as days:
            doubled = xr.apply_ufunc(double, days.t, dask="parallelized", output_dtypes=[int])
            if writer == "netcdf":
                doubled.to_netcdf(tmp_path / "out.nc")
                return float(xr.load_dataarray(tmp_path / "out.nc").mean())
            if writer == "zarr":
                doubled.to_zarr(tmp_path / "out.zarr", mode="a", consolidated=False)
                return float(xr.open_zarr(tmp_path / "out.zarr", chunks=None, consolidated=False).t.mean())
            return float(doubled.mean())

    with pytest.raises(ValueError, match="bad day"):
        job()
    for worker in client.nthreads():  # each has one thread, so its earlier tasks have then finished
        client.submit(int, workers=[worker], pure=False).result()

    assert job() == 5
    assert len(log.read_text()) == (12 if writer == "netcdf" else 7)  # to_netcdf erases its file
