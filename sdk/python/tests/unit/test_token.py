"""Where the token is looked for, and who needs it on systems that do not identify local peers."""

import sys

import pytest

from gdask_token import tokens


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    for name in ("GDASK_TOKEN", "GDASK_TOKEN_FILE", "XDG_CONFIG_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("APPDATA", str(tmp_path / "Roaming"))
    monkeypatch.setattr(tokens, "_remembered", {})
    return tmp_path


def write_token(directory, token):
    path = directory / "gdask" / "token"
    path.parent.mkdir(parents=True)
    path.touch(0o600)
    path.write_text(token)


@pytest.mark.parametrize(("platform", "earlier"), [("darwin", "Library/Application Support"), ("win32", "Roaming")])
@pytest.mark.parametrize("current", [".config", "xdg"])
def test_token_legacy_path(home, monkeypatch, platform, earlier, current):
    if current == "xdg":
        monkeypatch.setenv("XDG_CONFIG_HOME", str(home / current))
    write_token(home / earlier, "e" * 20)
    monkeypatch.setattr(sys, "platform", "linux")
    assert tokens.own() is None
    monkeypatch.setattr(sys, "platform", platform)
    assert tokens.own() == "e" * 20
    write_token(home / current, "c" * 20)
    assert tokens.own() == "c" * 20


def test_token_relative_directory_rejected(monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", "relative")
    with pytest.raises(ValueError, match="XDG_CONFIG_HOME must be an absolute path"):
        tokens.find("tcp://127.0.0.1:1")
