"""Tests of which installed files are sent, on small fake installations."""

import json
import sys

import pytest

from gdask._code import installedconda, installedpackages, installedpython

SITE = installedpython.SITE
pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="Windows packages are never sent")


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def install(site, distribution, files, **metadata):
    files = {**files, **{f"{distribution}.dist-info/{name.replace('_json', '.json')}": text for name, text in metadata.items()}}
    record = f"{distribution}.dist-info/RECORD"
    site.mkdir(parents=True, exist_ok=True)
    write(site, {**files, record: "".join(f"{name},,\n" for name in [*files, record])})


@pytest.fixture
def describe(monkeypatch, tmp_path):
    def describe(*path, conda=None, withheld=None):
        with monkeypatch.context() as patch:
            patch.setattr(sys, "path", [str(entry) for entry in path])
            patch.setattr(installedpython, "_TIME_ZONES", str(tmp_path / "zoneinfo"))
            if conda:
                patch.setattr(sys, "base_prefix", str(conda))
                patch.setitem(installedconda.sysconfig.get_config_vars(), "BINDIR", f"{conda}/bin")
            else:
                patch.setattr(installedconda, "site_directory", lambda: None)
            python, layers = installedpackages.describe("environment", withheld)

        packages = [layer for layer in layers if layer["role"] == "package"]
        return python, {layer["name"]: {" -> ".join(file[::2]).replace(f"{SITE}/", "") for file in layer["files"]} for layer in packages}

    return describe


def test_code_needs_no_layers():
    assert installedpackages.describe("code") == ({"version": "{}.{}".format(*sys.version_info)}, [])


def test_distribution_without_private_and_local_files(tmp_path, describe):
    site = tmp_path / SITE
    sent = {"a/__init__.py": "", "a/ca.pem": "", "a/.libs/b.so.1": "", "a.pth": "a\nimport a", "../../../bin/native": "\x7fELF"}
    left_out = {
        "a/.env": "", "a/__pycache__/x.pyc": "", "../../../bin/script": f"#!{tmp_path}/bin/python", "../../../bin/gdask": "\x7fELF",
        "a/deleted.py": "",
    }  # fmt: skip
    wheel = "Tag: py3-none-manylinux_2_28_x86_64\nTag: py3-none-manylinux2014_x86_64"
    install(site, "a-1.0", sent | left_out, WHEEL=wheel, direct_url_json="{}", INSTALLER="uv")
    (site / "a/deleted.py").unlink()
    write(site, {"a/added.py": "", "a/download.csv": "", "../../../pip.conf": "", "../../../bin/activate": ""})

    python, layers = describe(site)

    assert layers == {
        "a 1.0": {"a/__init__.py", "a/ca.pem", "a/.libs/b.so.1", "a.pth", "bin/native", "a-1.0.dist-info/WHEEL"},
        "a 1.0 record": {"a-1.0.dist-info/RECORD"},
        "a (unrecorded)": {"a/added.py"},
    }
    assert (python["glibc"], python["glibc_for"]) == ("2.17", "a 1.0")
    assert str(tmp_path) not in json.dumps(python)


def test_local_and_editable_projects(tmp_path, describe):
    site = tmp_path / SITE
    install(site, "built-1", {"built/credentials.py": "", "built/credentials.json": ""}, direct_url_json='{"dir_info": {}}')
    hooks = {"_e.pth": "import _e_editable_loader", "_e_editable_loader.py": "", "__editable___e_finder.py": ""}
    install(site, "e-1", hooks, direct_url_json='{"dir_info": {"editable": true}}', METADATA="")

    withheld = []
    _, layers = describe(site, withheld=withheld)

    assert withheld == [site / "built/credentials.json"]
    assert layers["built 1"] == {"built/credentials.py"}
    assert layers["e 1"] == {"e-1.dist-info/METADATA"}


def test_package_from_conda_is_not_a_local_build(tmp_path, describe):
    install(tmp_path / SITE, "certifi-1", {"certifi/cacert.pem": ""}, direct_url_json='{"dir_info": {}}', INSTALLER="conda")
    withheld = []
    assert describe(tmp_path / SITE, withheld=withheld)[1]["certifi 1"] == {"certifi/cacert.pem"}
    assert not withheld


def test_nested_site_directory_stays_in_place(tmp_path, describe):
    site = tmp_path / SITE
    install(site, "a-1", {f"cmeel.prefix/{SITE}/a.py": "", "cmeel.prefix/lib/liba.so": ""}, **{"entry_points.txt": ""})

    python, layers = describe(site, site / "cmeel.prefix" / SITE)

    assert python["path"] == [SITE, f"{SITE}/cmeel.prefix/{SITE}"]
    assert list(layers) == ["a 1"] and "a-1.dist-info/entry_points.txt" in layers["a 1"]


def test_start_file_is_sent_unless_its_pth_file_is_left_out(tmp_path, describe):
    site = tmp_path / SITE
    write(site, {"alone.start": "a:b", "outside.start": "a:b", "outside.pth": str(tmp_path)})
    assert describe(site)[1] == {"alone.start (unrecorded)": {"alone.start"}}


def test_files_without_a_record(tmp_path, describe):
    site = tmp_path / SITE
    write(site, {"old-2.egg-info/top_level.txt": "old", "old/__init__.py": "", "old/table.csv": "", "notes.txt": "", "data/x.csv": ""})
    write(site, {"copied/m.py": "", "copied/table.csv": "", "copied/server.key": "", "outside.pth": str(tmp_path), "up.pth": "../x"})
    write(tmp_path, {"private/settings.py": ""})
    (site / "linked").symlink_to(tmp_path / "private")
    (site / "linked.py").symlink_to(tmp_path / "private/settings.py")
    (site / "copied/loop").symlink_to(site / "copied")

    _, layers = describe(site)

    assert layers == {
        "old 2": {"old-2.egg-info/top_level.txt", "old/__init__.py", "old/table.csv"},
        "copied (unrecorded)": {"copied/m.py", "copied/table.csv"},
    }


def test_directories_keep_their_order_and_stay_apart(tmp_path, describe):
    target, first, second = tmp_path / "project", tmp_path / "venv" / SITE, tmp_path / "system" / SITE
    for number, directory in enumerate([target, first, second]):
        install(directory, f"a-{number}", {"a.py": ""})
    write(target, {"main.py": ""})
    (first / "plugins").mkdir()

    python, layers = describe(target, first, first / "plugins", second)

    assert python["path"] == [f"sites/0/{SITE}", SITE, f"{SITE}/plugins", f"sites/2/{SITE}"]
    assert python["sites"] == [SITE, f"sites/2/{SITE}"]
    assert {name: min(files, key=len) for name, files in layers.items()} == {"a 0": "sites/0/a.py", "a 1": "a.py", "a 2": "sites/2/a.py"}


def test_time_zones(tmp_path, describe, monkeypatch):
    write(tmp_path, {"zoneinfo/Europe/Paris": "", "zoneinfo/right/Europe/Paris": ""})
    monkeypatch.setitem(sys.modules, "tzdata", None)

    assert describe()[1] == {"time zones": {"share/zoneinfo/Europe/Paris"}}


@pytest.mark.skipif(sys.platform != "linux", reason="conda environments are sent only from Linux")
def test_conda(tmp_path, describe):
    files = {"lib/z.so.1": "", "lib/z.pc": "", "lib/plain": "", "bin/tool": f"#!{tmp_path}/bin/python", "etc/conda/activate.d/z.sh": ""}
    paths = [
        {"_path": "lib/z.so.1", "prefix_placeholder": "/placeholder"},
        {"_path": "lib/z.pc", "sha256": "1", "sha256_in_prefix": "2"},
        {"_path": "lib/plain", "sha256": "1", "sha256_in_prefix": "1"},
    ]
    record = {"name": "z", "version": "1", "depends": ["__glibc >=2.28"], "files": [*files, "lib/z.so"], "paths_data": {"paths": paths}}
    write(tmp_path, {**files, "conda-meta/z.json": json.dumps(record), "conda-meta/history": "", "conda-meta/state": "", ".condarc": ""})
    (tmp_path / "lib/z.so").symlink_to(tmp_path / "lib/z.so.1")
    install(tmp_path / SITE, "pipped-1", {"pipped.py": ""})

    python, layers = describe(tmp_path / SITE, conda=tmp_path)

    assert layers == {
        "z 1": {"lib/z.so.1", "lib/z.pc", "lib/plain", "bin/tool", "lib/z.so -> z.so.1"},
        "pipped 1": {"pipped.py", "pipped-1.dist-info/RECORD"},
    }
    assert python["conda"] == {"prefix": str(tmp_path), "files": ["bin/tool", "lib/z.pc", "lib/z.so.1"]}
    assert python["glibc"] == "2.28"
