"""Tests of the files and environment variables that accompany a program's code."""

import re
import subprocess
import sys
import sysconfig

import pytest

from gdask import environment
from gdask._code import coderoots


@pytest.fixture
def describe(tmp_path, monkeypatch):
    """Describe a program that runs in a project with a src layout, and return its spec, file names and warnings."""
    project = tmp_path / "project"
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(tmp_path))
    monkeypatch.setattr(coderoots, "loaded_files", dict)

    def describe(settings="", files=None, cwd=project):
        for name, text in {"src/pkg/__init__.py": "", "pyproject.toml": f"[tool.gdask]\n{settings}", **(files or {})}.items():
            (project / name).parent.mkdir(parents=True, exist_ok=True)
            (project / name).write_text(text)

        with monkeypatch.context() as patch:
            patch.chdir(cwd)
            patch.setattr(sys, "path", [str(project / "src"), sysconfig.get_path("stdlib")])
            spec, code = environment.describe_quietly("code")
        return spec, {name.removeprefix("0/") for layer in spec["layers"] for name, _ in layer["files"]}, code.warnings

    return describe


def test_suggested_line_includes_or_silences(describe):
    missed = {"src/pkg/fees/de.csv", "src/pkg/fees/fr.csv", "src/pkg/de/a.mo", "src/pkg/fr/a.mo", "settings.ini", "configs/a[1].yaml"}
    quiet = {"README.md", "tox.ini", "a.ipynb", "src/pkg/README.md", "src/pkg/a.pyx", "src/pkg/tests/a.png", ".env.example", "data/a.csv"}
    _, _, [message] = describe(files=dict.fromkeys(missed | quiet, "") | {"src/pkg/large.bin": " " * 1_000_001})

    patterns = re.search(r"include = (\[.*\]) under", message)[1]
    assert patterns == r'["/configs/a\\[1].yaml", "/settings.ini", "/src/pkg/**/*.mo", "/src/pkg/fees/*.csv"]'
    assert describe(f"exclude = {patterns}")[1:] == ({"src/pkg/__init__.py"}, [])
    assert describe(f"include = {patterns}\nchdir = false")[1:] == ({"src/pkg/__init__.py", *missed}, [])


def test_suggested_pattern_spares_files_that_are_sent(describe):
    files = {"src/pkg/a.json": "", "src/pkg/b.json": "", "src/pkg/c.json": "", ".gitignore": "[ab].json"}
    assert '["/src/pkg/a.json", "/src/pkg/b.json"]' in describe(files=files)[2][0]


def test_secrets_are_named_but_not_suggested(describe):
    _, _, [private, secret] = describe(files={".env": "RATE=9", "db.ini": "password = hunter22"})
    assert 'exclude = ["/.env"]' in private and "variables" in private
    assert "may hold secrets" in secret and "db.ini" in secret
    assert not describe('exclude = ["/.env", "db.ini"]')[2]


def test_module_is_not_sent_if_the_program_has_loaded_a_library_instead(describe, monkeypatch):
    monkeypatch.setattr(coderoots, "loaded_files", lambda: {"re": re.__file__, "subprocess": subprocess.__file__})
    sent = describe(files={"src/subprocess.py": "", "src/wave.py": "", "src/re/rules.py": ""})[1]
    assert sent == {"src/pkg/__init__.py", "src/wave.py", "src/re/rules.py"}


def test_include_tracked(describe, tmp_path):
    tracked = {"my-data/a.csv": "", "src/pkg/a.mo": "", **{f"many/{i}.csv": "" for i in range(201)}}
    others = {"large.csv": " " * 1_000_001, "db.ini": "password = hunter22", ".env": ""}
    assert "Git failed" in describe("include-tracked = true", tracked | others)[2][0]

    for command in (["init", "-q"], ["add", "."]):
        subprocess.run(["git", *command], cwd=tmp_path / "project", check=True)
    assert describe("include-tracked = true", {"untracked.csv": ""})[1] == {"src/pkg/__init__.py", "pyproject.toml", *tracked}


def test_chdir(describe, tmp_path):
    spec, _, [message] = describe('include = ["params.txt"]', {"params.txt": "", "notebooks/a.ipynb": ""})
    assert "directory" not in spec and "params.txt" in message and "chdir = true" in message

    spec, _, messages = describe('include = ["params.txt"]\nchdir = true')
    assert (spec["directory"], spec["path"], messages) == ("0", ["0/src"], [])
    assert describe("chdir = true", cwd=tmp_path / "project/notebooks")[0]["directory"] == "0/notebooks"
    with pytest.raises(ValueError, match="needs a working directory in the code"):
        describe("chdir = true", cwd=tmp_path)


def test_variables(describe, monkeypatch, capsys, tmp_path):
    monkeypatch.setenv("MODE", "staging")
    monkeypatch.delenv("OTHER", raising=False)
    assert "variables" not in describe()[0]
    assert describe('variables = ["MODE", "OTHER"]')[0]["variables"] == {"MODE": "staging", "OTHER": None}

    monkeypatch.setattr(sys, "argv", ["environment", str(tmp_path / "project")])
    monkeypatch.setattr(sys, "path", [sysconfig.get_path("stdlib")])
    environment.main()
    listing = str(capsys.readouterr())
    assert "MODE, OTHER" in listing and "staging" not in listing


@pytest.mark.parametrize("line", ['chdir = ["a"]', "variables = true", 'variables = ["A=hunter22"]', 'variables = ["AWS_*"]'])
def test_invalid_settings(describe, line):
    with pytest.raises(ValueError, match=rf"pyproject.toml: .*{line.split()[0]}") as error:
        describe(line)
    assert "hunter22" not in str(error.value)
