"""What a process reports about the modules of its worker classes."""

import hashlib
import sys

import pytest

from gdask_tasks import findclass


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(findclass, "loaded", {})
    yield tmp_path
    for name in findclass.loaded:
        del sys.modules[name]


def test_reports_source_that_ran(project):
    source = "SPEED = 1\n"
    (project / "tuning.py").write_text(source)
    (project / "slowclass.py").write_text("import tuning, pathlib\npathlib.Path(tuning.__file__).write_text('SPEED = 2')\nclass W: ...")

    findclass.find("slowclass.W")
    assert findclass.loaded["tuning"]["checksum"] == "sha256:" + hashlib.sha256(source.encode()).hexdigest()


def test_reports_only_imported_modules(project):
    (project / "optional.py").write_text("raise ImportError")
    (project / "careful.py").write_text("try:\n    import optional\nexcept ImportError:\n    import colorsys\nclass W: ...")

    findclass.find("careful.W")
    assert list(findclass.loaded) == ["careful"]


def test_reports_package_that_was_imported_earlier(project):
    (project / "preloaded.py").write_text("class W: ...")
    __import__("preloaded")

    findclass.find("preloaded.W")
    assert list(findclass.loaded) == ["preloaded"]
