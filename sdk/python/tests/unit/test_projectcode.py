"""Tests of which files count as a program's code."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from gdask import environment
from gdask._code import pathpatterns, projectcode, secretfiles

PEM = "-----BEGIN PRIVATE KEY-----\nMIIE\n"


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.delenv("XDG_CONFIG_HOME", raising=False)
    return write(tmp_path / "project", {"main.py": ""})


def write(directory, files):
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(content)
    return directory


def select(*path, loaded=()):
    return projectcode.select(list(map(str, path)), str(path[0] / "main.py"), list(map(str, loaded)))


def names(code):
    return {name.partition("/")[2] for name in code.files}


def test_only_code_is_selected(project):
    code = {
        "main.py": "", "tokens.py": "", "plain/helper.py": "", "pkg/__init__.py": "", "pkg/fast.abi3.so": "", "pkg/my-sql/a.sql": "",
        "pkg/migrations/0001_start.py": "", "pkg/rates.json": '{"max_tokens": 5, "token": null}', "pkg/app.yaml": "password: ${PASSWORD}",
    }  # fmt: skip
    others = {
        ".gitignore": "*.so\n/ignored/\nsite_*.py\n", ".env": "", "pkg/.env": "", "pkg/prod.env": "", ".git/hooks/a.py": "",
        "id_rsa": "", "pkg/server.pem": "", "pkg/notes.txt": PEM, "config.yaml": "", "pkg/credentials.json": "", "pkg/secrets.toml": "",
        "pkg/secrets/db.yaml": "", "pkg/db.yaml": "db:\n  password: hunter2", "pkg/db.ini": "url = postgres://me:hunter2@db/x",
        "pkg/cloud.json": '{"apiKey": "abcdef"}', "site_settings.py": "", "credentials.py": "", "deploy.py": 'DB_PASSWORD = "hunter2"',
        "a.ipynb": "", "pkg/a.csv": "", "pkg/a.parquet": "", "pkg/large.json": " " * 1_000_001, "data/a.json": "", "ignored/a.py": "",
        "venv/pyvenv.cfg": "", "venv/a.py": "", "pkg/env/conda-meta/history": "", "pkg/env/a.py": "", "node_modules/a/b.py": "",
        "build/lib/a.py": "", "other/pyproject.toml": "", "other/a.py": "", "old-copy/a.py": "", "gdask_compat/__init__.py": "",
    }  # fmt: skip
    write(project, code | others)
    write(project.parent, {"outside/a.py": ""})
    links = {"a.py": "../outside/a.py", "out": "../outside", "pkg/b.json": "../.env", "pkg/c.json": "credentials.json", "pkg/loop": ".."}
    for name, target in (links | {"alias.py": "ignored/a.py"}).items():
        (project / name).symlink_to(target)
    os.mkfifo(project / "pipe.py")

    assert names(select(project)) == set(code)


def test_metadata_of_a_project_in_development_mode(project):
    write(project, {"a.egg-info/PKG-INFO": "", "a.egg-info/entry_points.txt": "", "a.egg-info/SOURCES.txt": ""})
    assert names(select(project)) == {"main.py", "a.egg-info/PKG-INFO", "a.egg-info/entry_points.txt"}


def test_doubtful_module_is_sent_if_imported(project):
    write(project, {
        ".gitignore": "local.py\nloaded.py\nconfig.py\ngenerated/\n_version.py", "main.py": "from dask import config\nimport pkg.a as b",
        "pkg/__init__.py": "from ._version import v", "pkg/_version.py": "", "pkg/a.py": "def f():\n    from generated import (\n x,\n)",
        "generated/x.py": "", "generated/y.py": "", "loaded.py": "", "config.py": "", "local.py": "", "unused.py": "import local",
    })  # fmt: skip

    code = select(project, loaded=[project / "loaded.py"])
    assert set(code.notes) == {project / name for name in ("pkg/_version.py", "generated/x.py", "loaded.py")}
    assert set(code.notes) < set(code.files.values())
    assert names(code).isdisjoint({"generated/y.py", "config.py", "local.py"})


def test_secrets_in_modules():
    secrets = [
        'DATABASE_URL = "postgres://u:hunter22@db/x"', 'CONF = {"password": "hunter2222"}', 'def f():\n    password = "hunter2222"',
        f'K = "AKIA{"A" * 16}"', f'K = "sk-{"a1" * 12}"', 'TOKEN = "abcdefgh"', 'f(token="abc123def")', 'env["DB_PASS"] = "hunter2"',
    ]  # fmt: skip
    others = [
        'URL = f"postgres://{user}:{password}@db/x"', 'password = os.environ["PASSWORD"]', 'if password == "expected": pass',
        'x.map_blocks(f, token="from-array")', 'eos_token = "<|endoftext|>"', f'key = "task-{"a1" * 12}"', 'password = f"{prefix}abc"',
    ]  # fmt: skip
    assert [text for text in secrets + others if secretfiles.in_module(Path("a.py"), text.encode())] == secrets


RANDOM = "abcdefghij0123456789ABCDEFGHIJ0123"


def test_tokens_and_calls_in_modules():
    secrets = [f'f("{prefix}{RANDOM}")' for prefix in ("hf_", "AIza", "sk_live_", "github_pat_", "glpat-", "ghu_", "npm_", "Bearer ")]
    secrets += [
        'os.getenv("API_KEY", "hunter22")', 'os.environ.get("DB_PASSWORD", default="hunter22")', 'get(url, auth=("me", "hunter22"))',
        'HTTPBasicAuth(user, "hunter22")', f'openai_key = "{RANDOM}"', 'post("https://hooks.slack.com/services/T01/B01/abcdefgh1")',
    ]  # fmt: skip
    others = [
        'os.getenv("API_KEY", "")', 'os.getenv("MODE", "production")', "get(url, auth=(user, password))", "hf_hub_download(name)",
        'headers = {"Authorization": f"Bearer {token}"}', 'key = "customer_lifetime_value_2024"', f'key = "inc-{"0a" * 16}"',
    ]  # fmt: skip
    assert [text for text in secrets + others if secretfiles.in_module(Path("a.py"), text.encode())] == secrets


def test_secrets_in_resources():
    secrets = [
        f"Authorization: Bearer {RANDOM}", "db:\n  pass: hunter22\n", '{"pass": "hunter22"}', f"openai_key: {RANDOM}", f'key = "{RANDOM}"',
        'url = "https://hooks.slack.com/services/T01/B01/abcdefgh1"', f"hub: hf_{RANDOM}",
    ]  # fmt: skip
    others = ["Authorization: Bearer ${TOKEN}", "pass: true", "bypass: always", "First pass: compute", "primary_key: customer_id"]
    assert [text for text in secrets + others if secretfiles.in_resource("a.yaml", text.encode())] == secrets


def test_file_is_judged_again_after_an_edit(project):
    write(project, {"a.py": ""})
    assert "a.py" in names(select(project))
    write(project, {"a.py": 'password = "hunter2222"'})
    assert "a.py" not in names(select(project))


def test_one_warning_names_doubtful_files(project):
    write(project, {
        "main.py": "import db, local", "db.py": 'password = "hunter2222"', "local.py": "", ".gitignore": "local.py", "pkg/__init__.py": "",
        "pkg/q.sql": "WHERE token = t.id", "pkg/vocab.json": '{"pad_token": "PAD"}', "pkg/user.sql": "SET password = 'hunter2222'",
    })  # fmt: skip
    code = select(project)
    environment._spec("code", code, str(project))

    [text] = code.warnings
    assert {"pkg/q.sql", "pkg/vocab.json"} < names(code)
    assert f"although they may hold secrets: {project / 'db.py'}." in text and f"Git ignores them: {project / 'local.py'}." in text
    assert f"because they may hold secrets: {project / 'pkg/user.sql'}." in text and "hunter" not in text

    write(project, {"pyproject.toml": '[tool.gdask]\ninclude = ["db.py", "local.py"]\nexclude = ["user.sql"]'})
    code = select(project)
    environment._spec("code", code, str(project))
    assert not code.warnings


def test_include_and_exclude(project):
    settings = '[tool.gdask]\ninclude = ["data/*", "pkg/tokens.json", "absent"]\nexclude = ["tests/", "data/b.csv"]'
    never = {"data/b.csv": "", "data/.env": "", "data/a.key": "", "data/secrets.json": "", "tests/a.py": ""}
    write(project, {"pyproject.toml": settings, ".gitignore": "data", "data/a.csv": "", "pkg/tokens.json": ""} | never)

    code = select(project)
    assert names(code) == {"main.py", "data/a.csv", "pkg/tokens.json"}
    assert len(code.warnings) == 1 and "'absent'" in code.warnings[0]

    write(project, {"pyproject.toml": '[tool.gdask]\nexcludes = ["a"]'})
    with pytest.raises(ValueError, match="pyproject.toml: got excludes"):
        select(project)


def test_settings_without_dependencies(project):
    write(project, {"pyproject.toml": '[tool]\ngdask.exclude = ["./a.py"]', ".gitignore": "b.*", "a.py": "", "b.py": ""})
    script = """if True:
        import sys
        sys.modules.update(pathspec=None, tomllib=None, tomli=None)
        sys.path.append(sys.argv[1])
        from gdask._code import projectcode
        print(*projectcode.select(["."], "main.py", []).files)
    """
    command = [sys.executable, "-I", "-c", script, Path(environment.__file__).parents[1]]
    assert [Path(name).name for name in subprocess.check_output(command, cwd=project, text=True).split()] == ["main.py"]


@pytest.fixture(params=["pathspec", "fnmatch"])
def each_matcher(request, monkeypatch):
    if request.param == "fnmatch":
        monkeypatch.setitem(sys.modules, "pathspec", None)


@pytest.mark.filterwarnings("error")
def test_ignored_files_are_those_of_git(project, each_matcher):
    files = {directory + name for directory in ("", "src/", "src/lib/", "lib/") for name in ("a.py", "b.py", "ab.py")}
    write(project, dict.fromkeys(files, ""))
    subprocess.run(["git", "init", "-q"], cwd=project, check=True)

    for lines in (
        "a.py", "/a.py", "a.py/", "lib/", "/lib", "src/*.py", "src/**", "src/**/", "**/", "**/lib/a.py", "src/**/b.py", "?.py", "[a-b].py",
        "[!a].py", "[^a].py", r"\a.py", r"\*.py", "#a.py", "a* !ab.py", "a.py !src", "* !*/ !b.py", "src !src/a.py", "[z-c] [ b.py",
    ):  # fmt: skip
        write(project, {".gitignore": lines.replace(" ", "\n")})
        ignored = subprocess.run(["git", "check-ignore", *files], cwd=project, capture_output=True, text=True, check=False).stdout
        assert files - names(select(project)) == set(ignored.split()), lines


def test_settings_match_more_than_git(each_matcher):
    for text, name in ("./a", "a/b/c"), ("#a", "#a"), ("a ", "a "), ("a[", "a["), ("a/*", "a/b/c"), ("a**/d", "ab/c/d"):
        assert pathpatterns.Pattern(text, Path("/project"), contents=True).matches(f"/project/{name}"), text


def test_home_directory_is_not_walked(project):
    home = write(project.parent / "home", {"main.py": "import used", "used/__init__.py": "", "used/late.py": "", "Documents/a.py": ""})
    assert names(select(home)) == {"main.py", "used/__init__.py", "used/late.py"}


def test_roots_keep_order_and_precedence(project):
    write(project, {"src/a.py": ""})
    site = write(project.parent / "site-packages", {"pandas/__init__.py": ""})
    added = write(project.parent / "added", {"b.py": "", "pandas.py": "", "six.py": "", "six-1.dist-info/RECORD": "six.py,,"})

    code = select(project, site, added, project / "src")
    assert code.path == ["0", "1", "0/src"]
    assert set(code.files) == {"0/main.py", "0/src/a.py", "1/b.py"}


def test_oversized_code_names_largest_files(project):
    write(project, {"pkg/__init__.py": "", "pkg/huge.so": "", "zzz/later.py": ""})
    os.truncate(project / "pkg/huge.so", 60_000_000)
    with pytest.raises(ValueError, match=r"(?s)in 3 files so far.*limit is 50 MB.*are:\s+60.0 MB  \S+pkg/huge.so"):
        select(project)


def test_edit_changes_one_small_layer(project):
    write(project, {f"m{i}.py": "#" * 20_000 for i in range(100)})
    before = environment._code_layers(select(project))
    write(project, {"new.py": ""})
    (changed,) = (layer for layer in environment._code_layers(select(project)) if layer not in before)
    assert len(changed["files"]) < 25


def test_command(project):
    write(project, {"main.py": "import local", "local.py": "", ".gitignore": "local.py", ".env": ""})

    def run(*arguments, cwd):
        command = [sys.executable, "-m", "gdask.environment", *arguments]
        env = os.environ | {"PYTHONPATH": str(Path(environment.__file__).parents[1])}
        return subprocess.run(command, cwd=cwd, env=env, capture_output=True, text=True, check=True, timeout=60).stdout

    listing = run(cwd=project)
    assert "local.py  (ignored by Git, but imported)" in listing and ".env" not in listing
    assert ".env  (a dot file)" in run("--left-out", cwd=project)

    spec = json.loads(run("--spec", str(project / "main.py"), cwd=write(project.parent / "elsewhere", {"stray.py": ""})))
    files = {name for layer in spec["layers"] for name, _ in layer["files"]}
    assert {name for name in files if not name.startswith(("1/gdask/", "1/gdask_pickle/"))} == {"0/main.py", "0/local.py"}
