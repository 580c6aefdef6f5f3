"""Tests of which modules a Python finds when a task starts it on a worker that has other versions of the sent code."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from gdask_tasks import sentcode

# As the editable installs of meson-python and scikit-build-core do.
HOOK = """
import importlib.util, os, sys

class Hook:
    def find_spec(self, name, path=None, target=None):
        base = os.path.join(os.environ["ROOT"], "deployed", *name.split("."))
        for file in filter(os.path.isfile, (base + "/__init__.py", base + ".py")):
            return importlib.util.spec_from_file_location(name, file)

sys.meta_path.insert(0, Hook())
"""

FILES = """
sent/pkg/__init__.py sent/pkg/sub.py sent/space/mod.py sent/library/util.py sent/data/notes.txt sent/json/tool.py sent/__main__.py
deployed/pkg/__init__.py deployed/pkg/sub.py deployed/space/__init__.py deployed/space/mod.py
own/space/__init__.py own/space/mod.py own/library/__init__.py own/library/util.py own/data.py
cwd/pkg/__init__.py cwd/pkg/sub.py other/pkg.py
"""


@pytest.fixture
def run(tmp_path):
    files = {name: f"OWNER = {name.partition('/')[0]!r}" for name in FILES.split()}
    files |= {"own/hook.py": HOOK, "own/library-1.dist-info/RECORD": "library/__init__.py,,", "site/sitecustomize.py": ""}
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(content)
    shutil.copy(sentcode.__file__, tmp_path / "site" / "sitecustomize.py")

    def run(script, startup="", **variables):
        (tmp_path / "own" / "sitecustomize.py").write_text(startup)
        path = os.pathsep.join(map(str, (tmp_path / "site", tmp_path / "own", Path(sentcode.__file__).parents[1])))
        env = {"ROOT": str(tmp_path), "PYTHONPATH": path, sentcode.CODE: str(tmp_path / "sent"), **variables}
        return subprocess.check_output([sys.executable, "-c", script], env=env, cwd=tmp_path / "cwd", text=True).split()

    return run


@pytest.mark.parametrize(
    ("startup", "later"), [("", ""), ("import hook", ""), ("", "import hook"), ("import hook, pkg.sub, space.mod", "")]
)
def test_sent_code_wins(run, startup, later):
    script = f"{later}\nimport pkg.sub, space.mod; print(pkg.OWNER, pkg.sub.OWNER, space.mod.OWNER, hasattr(space, 'OWNER'))"
    assert run(script, startup) == ["sent", "sent", "sent", "False"]


def test_directories_do_not_hide_libraries(run):
    assert run("import library.util, data, json; print(library.util.OWNER, data.OWNER, json.dumps(1))") == ["own", "own", "1"]


def test_origin_decides_what_is_sent_code(run, tmp_path):
    for name in ("colorsys", "gdask_demo", "keyword", "stat", "errno"):
        (tmp_path / "sent" / f"{name}.py").write_text("OWNER = 'sent'")
    for name in ("colorsys", "gdask_demo"):
        (tmp_path / "deployed" / f"{name}.py").write_text("OWNER = 'deployed'")

    script = """
import sys
del sys.modules["stat"]
import colorsys, gdask_demo, keyword, stat, errno
print(*(getattr(module, "OWNER", "python") for module in (colorsys, gdask_demo, keyword, stat, errno)))
"""
    frozen = "python" if sys.version_info >= (3, 11) else "sent"
    assert run(script, "import keyword, hook, colorsys, gdask_demo") == ["sent", "sent", "python", frozen, "python"]


def test_task_can_put_another_directory_first(run):
    assert run("import sys; sys.path.insert(0, '../other'); import pkg; print(pkg.OWNER)") == ["other"]
    assert run("import os; os.chdir('../other'); import pkg; print(pkg.OWNER)") == ["other"]


def test_own_sitecustomize_runs(run):
    assert run("import sitecustomize; print(sitecustomize.NAME)", "NAME = 'own'") == ["own"]


def test_added_hook_can_load_the_sent_file(run):
    script = """
import importlib.util, sys

class Checker:
    is_asking = False

    def find_spec(self, name, path=None, target=None):
        if name == "pkg" and not self.is_asking:
            self.is_asking = True
            spec = importlib.util.find_spec(name)
            spec.loader_state = "checked"
            return spec

sys.meta_path.insert(0, Checker())
import pkg
print(pkg.OWNER, pkg.__spec__.loader_state)
"""
    assert run(script, "import hook") == ["sent", "checked"]


def test_tracker_records_the_sent_module(run):
    script = """
from gdask_compat import importedcode
tracker = importedcode.tracker()
import hook, pkg.sub
print(tracker.modules["pkg.sub"].digest == importedcode.digest_of(pkg.sub.__spec__), pkg.sub.OWNER)
"""
    assert run(script) == ["True", "sent"]


def test_bytecode_is_written_only_for_sent_files(run, tmp_path):
    run("import pkg.sub, data", PYTHONDONTWRITEBYTECODE="1")
    assert {file.parent for file in tmp_path.rglob("__pycache__")} == {tmp_path / "sent" / "pkg"}
