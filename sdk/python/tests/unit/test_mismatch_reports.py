"""Tests of the import tracker and of the messages about mismatches, without a cluster."""

import importlib
import json
import pickle
import sys
import types
import zipfile

import pytest

from gdask import mismatches
from gdask._code.programmodules import ProgramModules
from gdask_compat import importedcode
from gdask_worker import unpickling


def test_hook_that_asks_all_others(tmp_path, monkeypatch):
    class Hook:
        def find_spec(self, *args):
            return next(filter(None, (finder.find_spec(*args) for finder in sys.meta_path if finder is not self)), None)

    tracker = importedcode.tracker()
    (tmp_path / "hooked_module.py").touch()
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "meta_path", [tracker, Hook(), importlib.machinery.PathFinder])

    importlib.import_module("hooked_module")
    del sys.modules["hooked_module"]
    assert tracker.modules["hooked_module"].digest


@pytest.mark.parametrize("editable", [True, False])
@pytest.mark.parametrize(
    ("file", "line"), [("rates.pth", "import rates_loader; rates_loader.init('rates_built')"), ("rates.start", "rates_loader:init")]
)
def test_hook_of_an_editable_package_is_not_compared(tmp_path, monkeypatch, editable, file, line):
    metadata = tmp_path / "rates-1.dist-info"
    metadata.mkdir()
    (metadata / "direct_url.json").write_text(json.dumps({"dir_info": {"editable": editable}}))
    (metadata / "RECORD").write_text(f"{file},,\nrates_loader.py,,\nrates_built.py,,\n")
    (tmp_path / file).write_text(line)

    tracker = importedcode.Tracker()
    monkeypatch.setattr(sys, "meta_path", [tracker, importlib.machinery.PathFinder])
    for name in ("rates_loader", "rates_built"):
        (tmp_path / f"{name}.py").touch()
        tracker.find_spec(name, [str(tmp_path)])
    assert set(tracker.modules) == ({"rates_built"} if editable else {"rates_built", "rates_loader"})


def test_modules_that_are_not_sent_are_compared(tmp_path, monkeypatch):
    (tmp_path / "was_sent.py").touch()
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as archive:
        archive.writestr("was_zipped.py", "")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.syspath_prepend(tmp_path / "a.zip")

    snapshot = types.SimpleNamespace(stamps={str(tmp_path.resolve() / "was_sent.py")})
    monkeypatch.setitem(sys.modules, "was_sent", importlib.import_module("was_sent"))
    comparison = mismatches.Comparison(ProgramModules())
    comparison.renew(types.SimpleNamespace(mode="code", environment="a", snapshot=snapshot))

    report = {"modules": {"was_sent": "other", "was_zipped": "other"}, "packages": {}}
    comparison.receive((0, {"worker": "w", "report": report, "warned": []}))
    with pytest.warns(mismatches.MismatchWarning, match='was_zipped differs.*connect with send="environment"') as caught:
        comparison.report()
    assert "was_sent" not in str(caught[0].message)


def test_hints_are_in_the_message_on_python_310(monkeypatch):
    for module in (unpickling, mismatches):
        monkeypatch.setattr(module, "sys", types.SimpleNamespace(version_info=(3, 10), executable="python"))
    comparison = mismatches.Comparison(ProgramModules())
    comparison._known = {(): mismatches.Mismatch("a", True, "", "module a differs")}

    error = ModuleNotFoundError("No module named 'a'", name="a")
    for _ in range(2):
        unpickling.explain_missing_module(error, "w", "The fix.")
        error = pickle.loads(pickle.dumps(error))
        comparison.explain(error)
    assert [str(error).count(part) for part in ("No module named", "The fix.", "module a differs")] == [1, 1, 1]


@pytest.mark.parametrize(("edited", "is_same"), [
    (b'# new\n\nx = "a # b"  # why\r\n\r\n  # more\r\ny = """\n\n# c\n"""', True),
    (b'x = "a # d"\ny = """\n\n# c\n"""\n', False),
    (b'x = "a # b"\ny = """\n# c\n"""\n', False),
    (b'x = "a # b"\ny = """\n\n# d\n"""\n', False),
    (b'x = "a # b"\n y = """\n\n# c\n"""\n', False),
])  # fmt: skip
def test_only_comments_and_blank_lines_are_ignored(edited, is_same):
    assert (importedcode.code_of(edited) == importedcode.code_of(b'x = "a # b"\ny = """\n\n# c\n"""\n')) == is_same
