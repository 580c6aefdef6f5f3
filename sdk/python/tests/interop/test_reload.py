"""Reloading a cluster from Python, with a worker class that is written in Python."""

import os

import dask
import pytest

import gdask

MODEL = """
import os, gdask

class Model(gdask.WorkerClass):
    path: str = ""

    def setup(self):
        if self.path == "missing":
            raise FileNotFoundError("no such model")
        os.environ["MODEL"] = "%s " + self.path

    def execute(self, task):
        return task.run()
"""


def test_reload_python_class(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def edit(version, path, more=""):
        (tmp_path / "model.py").write_text(MODEL % version)
        (tmp_path / "cluster.yaml").write_text(f"worker-class: model.Model\nworker-config: {{path: {path}}}\n{more}")

    edit("first", "january")
    with gdask.Cluster(config="cluster.yaml", n_workers=1, dashboard_address=None) as cluster, gdask.Client(cluster) as client:
        value = client.scatter(41)

        def models():
            return list(client.run(os.getenv, "MODEL").values())

        assert cluster.reload()["steps"] == []

        edit("first", "february", "cluster: {n-workers: 5}")  # the keyword still takes precedence
        assert cluster.reload(dry_run=True)["steps"] == ["replace 1 worker: 0"]
        assert models() == ["first january"]
        cluster.reload()
        assert models() == ["first february"]

        edit("second", "february", "scheduler: {worker-grace: 77s}")
        with pytest.warns(UserWarning, match="cannot change scheduler.worker-grace"):
            cluster.reload()
        assert models() == ["second february"]

        for path, message in ("missing", "no such model"), ("a, paht: b", "paht"):
            edit("second", path)
            with pytest.raises(Exception, match=message):
                cluster.reload()
            assert models() == ["second february"]

        assert cluster.reload(previous=True)["steps"] == ["replace 1 worker: 0"]
        assert models() == ["first february"]

        edit("first", "february")
        assert cluster.reload()["steps"] == []
        assert cluster.reload(all=True)["steps"] == ["replace 1 worker: 0"]

        assert value.result() == 41


def test_reload_class_that_the_program_has_imported(tmp_path, monkeypatch):
    monkeypatch.setitem(dask.config.config, "scheduler", "threads")  # the client replaces it, and later workers must still join the pool
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "imported_helper.py").write_text("EDITION = 'january'")
    source = "import imported_helper" + MODEL.replace("self.path\n\n", "imported_helper.EDITION\n\n")
    (tmp_path / "imported_model.py").write_text(source % "first")

    with gdask.LocalCluster(worker_class="imported_model.Model", n_workers=1, dashboard_address=None) as cluster:
        client = cluster.get_client()

        def models():
            return list(client.run(os.getenv, "MODEL").values())

        assert cluster.reload()["steps"] == []
        (tmp_path / "imported_model.py").write_text(source % "second")
        cluster.reload()
        assert models() == ["second january"]

        (tmp_path / "imported_helper.py").write_text("EDITION = 'february'")
        cluster.reload()
        assert models() == ["second february"]

        (tmp_path / "imported_helper.py").write_text("raise OSError('no license')")
        with pytest.raises(Exception, match="no license"):
            cluster.reload()
        cluster.scale(2)
        client.wait_for_workers(2)
        assert models() == ["second february"] * 2

        cluster.reload(previous=True)
        assert set(models()) == {"second january"}
