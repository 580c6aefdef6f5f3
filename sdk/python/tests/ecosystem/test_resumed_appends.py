"""gdask.resumable with appends to Zarr and SQL. Prefect installs SQLAlchemy."""

import sqlite3
from contextlib import closing, suppress

import dask.dataframe as dd
import pandas as pd
import pytest
import xarray as xr

import gdask


class Abort(Exception):
    """Fails a block."""


def test_zarr_is_not_extended_again(client, tmp_path):
    def write(day, **options):
        xr.Dataset({"t": ("time", [day])}, coords={"time": [day]}).chunk().to_zarr(tmp_path / "out.zarr", consolidated=False, **options)

    write(0)
    with suppress(Abort), gdask.resumable(tmp_path / "progress"):
        write(1, append_dim="time")
        raise Abort
    with pytest.raises(RuntimeError, match="refuses to append"), gdask.resumable(tmp_path / "progress"):
        write(1, append_dim="time")
    assert xr.load_dataset(tmp_path / "out.zarr", engine="zarr", consolidated=False).t.values.tolist() == [0, 1]


@pytest.mark.parametrize("start", ["nothing", "delete", "replace"])
def test_table_has_each_row_once(start, client, tmp_path):
    frame = dd.from_pandas(pd.DataFrame({"n": [1, 2]}), npartitions=2)
    errors = []
    with closing(sqlite3.connect(tmp_path / "shop.db", isolation_level=None)) as database:
        database.execute("create table sales (n)")
        for _ in range(2):
            try:
                with suppress(Abort), gdask.resumable(tmp_path / "progress"):
                    if start == "delete":
                        database.execute("delete from sales")
                    mode = "replace" if start == "replace" else "append"
                    frame.to_sql("sales", f"sqlite:///{tmp_path}/shop.db", if_exists=mode, index=False)
                    raise Abort
            except RuntimeError as error:
                errors.append(error)

        assert database.execute("select n from sales order by n").fetchall() == [(1,), (2,)]
    assert len(errors) == (start == "nothing")
