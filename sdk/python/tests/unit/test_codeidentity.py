"""Tests for the identity of the code that a task can run."""

import importlib
import os
import sys
import types
import zipfile

import pytest

from gdask_compat import importedcode
from gdask_tasks.codeidentity import UnknownCodeError, identify


@pytest.fixture
def write(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.setattr(sys, "meta_path", [importedcode.Tracker(), *(hook for hook in sys.meta_path if not hasattr(hook, "gdask_tracker"))])

    def write(name, text=""):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        importlib.invalidate_caches()

    yield write
    for name in [name for name in sys.modules if name.startswith("shop")]:
        del sys.modules[name]


def test_covers_reachable_modules_before_and_after_import(write):
    write("shop.py", "import json, msgpack, shop_package\ndef price():\n    from shop_space.inner import rates")
    reachable = ["shop_package/__init__.py", "shop_package/unnamed.py", "shop_space/inner/rates.py"]
    for name in reachable:
        write(name)

    seen = {identify(["shop"])}
    for name in reachable:
        write(name, "edited = True")
        seen.add(identify(["shop"]))
    assert len(seen) == 4

    fresh = identify(["shop"])
    write("shop_unrelated.py")
    write("shop_space/unrelated.py")
    importlib.import_module("shop").price()
    assert identify(["shop"]) == fresh


def test_covers_imports_of_script(write, tmp_path, monkeypatch):
    write("script.py", "import shop_accessor")
    write("shop_accessor.py")
    script = types.ModuleType("__mp_main__")
    script.__file__ = str(tmp_path / "script.py")
    monkeypatch.setitem(sys.modules, "__mp_main__", script)

    before = identify([])
    write("shop_accessor.py", "edited = True")
    assert identify([]) != before


def test_covers_zip_files_and_versions(write, tmp_path):
    with zipfile.ZipFile(tmp_path / "shop.zip", "w") as archive:
        archive.writestr("shop/__init__.py", "")
        archive.writestr("shop/rates.py", "")

    seen = {identify(["shop.rates"])}
    sys.path.append(str(tmp_path / "shop.zip"))
    seen.add(identify(["shop.rates"]))
    write("shop_tools-1.0.dist-info/RECORD")
    os.utime(tmp_path, (1, 1))  # the clock may not have advanced
    seen.add(identify(["shop.rates"]))
    assert len(seen) == 3


def test_unknown_while_old_code_is_loaded(write):
    write("shop.py", "from shop_rates import RATE")
    write("shop_rates.py", "RATE = 2")
    importlib.import_module("shop")
    before = identify(["shop_rates"])

    write("shop_rates.py", "RATE = 30")
    with pytest.raises(UnknownCodeError, match="has changed since it was imported"):
        identify(["shop"])

    importlib.reload(sys.modules["shop_rates"])  # as upload_file does
    assert identify(["shop_rates"]) != before
    with pytest.raises(UnknownCodeError, match="shop_rates was reloaded after shop imported it"):
        identify(["shop"])
