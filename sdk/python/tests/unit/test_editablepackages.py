"""Tests that editable packages are sent whole, with import hooks that imitate those of build backends."""

import json
import os
import sys
from importlib.machinery import EXTENSION_SUFFIXES, SourceFileLoader
from importlib.util import spec_from_file_location
from types import SimpleNamespace

import pytest

from gdask._code import projectcode

SO = EXTENSION_SUFFIXES[0]


def write(directory, *names):
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).touch()
    return directory


@pytest.fixture(params=[("hook.pth", "import hook"), ("hook.start", "# a comment\nhook:install\n")], ids=["pth", "start"])
def editable(request, tmp_path, monkeypatch):
    """A project that `install` installs with a hook, and a program elsewhere."""
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    app = write(tmp_path / "app", "main.py")
    project = write(tmp_path / "project", "pyproject.toml")
    site = write(tmp_path / "site-packages", "dist-1.dist-info/METADATA", "dist-1.dist-info/entry_points.txt")
    startup_file, startup_text = request.param

    def install(specs, *installed, hook=""):
        write(site, *installed)
        (site / "hook.py").write_text(hook)
        (site / startup_file).write_text(startup_text)
        (site / "dist-1.dist-info/RECORD").write_text("".join(f"{name},,\n" for name in ("hook.py", startup_file, *installed)))
        (site / "dist-1.dist-info/direct_url.json").write_text(json.dumps({"url": project.as_uri(), "dir_info": {"editable": True}}))

        def find_spec(name, path=None, target=None):
            found = specs.get(name)
            if isinstance(found, Exception):
                raise found
            return spec_from_file_location(name, found) if isinstance(found, os.PathLike) else found

        monkeypatch.setattr(sys, "meta_path", [SimpleNamespace(find_spec=find_spec), *sys.meta_path])

    def select(*roots, modules=None):
        modules = {name: str(file) for name, file in (modules or {}).items()}
        with monkeypatch.context() as patch:
            patch.setattr(sys, "path", list(map(str, (app, site, *roots))))
            code = projectcode.select(sys.path, str(app / "main.py"), list(modules.values()), modules)

        assert "editable/dist-1.dist-info/entry_points.txt" in code.files
        return code, {name: file for name, file in code.files.items() if name != "0/main.py" and "dist-info" not in name}

    return SimpleNamespace(app=app, project=project, site=site, install=install, select=select)


def test_installed_parts_join_the_sources(editable):
    source = write(editable.project / "src", "pkg/__init__.py", "pkg/version.py")
    site = editable.site
    package = spec_from_file_location("pkg", source / "pkg/__init__.py", submodule_search_locations=[f"{source}/pkg", f"{site}/pkg"])
    installed = [f"pkg/fast{SO}", "pkg/version.py", "pkg/table.csv", "pkg.libs/libx.so.1"]
    editable.install({"pkg": package, "pkg.version": site / "pkg/version.py"}, *installed, "pkg/server.key")
    os.truncate(site / f"pkg/fast{SO}", 2 * projectcode.MAX_CODE)

    code, files = editable.select(source)

    assert files == {"1/src/pkg/__init__.py": source / "pkg/__init__.py", **{f"1/src/{name}": site / name for name in installed}}
    assert code.withheld == [site / "pkg/server.key"]


def test_package_that_only_its_hook_can_list(editable):
    project = write(editable.project, "pkg/__init__.py", f"pkg/made{SO}", "build/out.py", "build/made.py", f"top{SO}", "setup.py")
    listing = SimpleNamespace(iterdir=lambda: [project / "build/made.py"])

    class Loader(SourceFileLoader):
        def get_resource_reader(self, name):
            return SimpleNamespace(files=lambda: listing)

    origin = str(project / "pkg/__init__.py")
    package = spec_from_file_location("pkg", origin, loader=Loader("pkg", origin), submodule_search_locations=["virtual"])
    editable.install({"pkg": package, "pkg.made": project / "build/made.py", "top": project / f"top{SO}"})
    write(editable.app, "pkg.py")  # the hook takes precedence

    code, files = editable.select()

    assert code.path == ["0", "1", "editable"]
    assert files == {"1/pkg/__init__.py": project / "pkg/__init__.py", "1/pkg/made.py": project / "build/made.py",
                     f"1/top{SO}": project / f"top{SO}"}  # fmt: skip


def test_imported_part_does_not_bring_its_build_directory(editable):
    project = write(editable.project, "pkg/__init__.py", f"build/fast{SO}", "build/scratch.py")
    editable.install({"pkg": project / "pkg/__init__.py", "pkg.fast": project / f"build/fast{SO}"})

    _, files = editable.select(project, modules={"pkg.fast": project / f"build/fast{SO}"})

    assert set(files) == {"1/pkg/__init__.py", f"1/pkg/fast{SO}"}


def test_renamed_package_in_a_shared_namespace(editable):
    project = write(editable.project, "lib/__init__.py", "lib/a.json")
    write(editable.site, "acme/other.py")
    editable.install({"acme.renamed": project / "lib/__init__.py"}, hook="NAMES = ['acme.renamed', 'os']")

    assert set(editable.select()[1]) == {"editable/acme/renamed/__init__.py", "editable/acme/renamed/a.json"}


def test_linked_sources(editable):
    project = write(editable.project, "flat/__init__.py", "one.py")
    (editable.site / "flat").symlink_to(project / "flat")
    (editable.site / "one.py").symlink_to(project / "one.py")
    editable.install({}, "one.py")

    assert set(editable.select()[1]) == {"1/flat/__init__.py", "1/one.py"}


def test_included_module_does_not_hide_an_installed_one(editable):
    project = write(editable.project, "pkg/__init__.py", "other.py", "settings.ini")
    (project / "pyproject.toml").write_text('[tool.gdask]\ninclude = ["/*.py", "/*.ini"]')
    write(editable.site, "other.py")
    editable.install({"pkg": project / "pkg/__init__.py"})

    assert set(editable.select()[1]) == {"1/pkg/__init__.py", "1/settings.ini"}


def test_what_cannot_be_sent_is_named(editable):
    project = write(editable.project, "pkg/__init__.py", ".cache/odd.py", "broken/__init__.py")
    editable.install({"pkg": project / "pkg/__init__.py", "broken": ImportError("the build failed")})

    code, _ = editable.select(modules={"pkg.generated": project / ".cache/odd.py"})

    failed, missing = code.warnings
    assert failed.startswith("broken ") and "the build failed" in failed
    assert "pkg.generated" in missing


def test_module_loaded_by_path(editable):
    project = write(editable.project, "src/pkg/__init__.py", "tests/test_a.py", "tests/test_b.py")
    editable.install({})

    code, files = editable.select(project / "src", modules={"tests.test_a": project / "tests/test_a.py"})

    assert set(files) == {"1/src/pkg/__init__.py", "1/tests/test_a.py"}
    assert code.path == ["0", "1/src", "1", "editable"] and not code.warnings
