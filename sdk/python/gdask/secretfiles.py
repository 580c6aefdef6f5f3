"""Recognize files that probably hold secrets. This backs up the allow-list of projectcode.py; it cannot be complete."""

from __future__ import annotations

import re
from pathlib import Path

_KEY_FILE = re.compile(
    r"(?i).*\.(pem|key|p8|p12|pfx|ppk|jks|keystore|keytab|kdbx|gpg|env)|id_(rsa|dsa|ecdsa|ed25519).*"
    r"|direct_url\.json|pip\.(conf|ini)|uv\.toml|condarc|netrc|pypirc"
)
_NAME = re.compile(r"(?i)secret|credential|passw(or)?d|api.?key|service.?account|kubeconfig|(?<![a-z])(creds|tokens?|keys?|auth)(?![a-z])")
_MODULE_NAME = re.compile(r"(?i)secret|credential|passwords?$|api_?keys?$|^creds$|local_settings|settings_local")
_DIRECTORY_NAME = re.compile(r"(?i)secrets?|credentials?|keys")

_PRIVATE_KEY = re.compile(rb"PRIVATE KEY( BLOCK)?-----(\s|\\n)+[\w+/]")
_WORDS = rb"(?:secret|passw(?:or)?d|passphrase|pwd|_pass|token|credentials?|(?:api|access|account|private|secret)[_-]?key)"
_SETTING = re.compile(  # a value that is neither empty, a placeholder, a number nor a nested table
    rb"(?i:" + _WORDS + rb"""["']?[ \t]*[:=>][ \t]*["']?(?!null\b|none\b|true\b|false\b|\d{1,4}\b)[^\s"'$%{\[<:?,])"""
    rb"|://[^\s/:@]*:[^\s/@${]+@|\b(?:AKIA[0-9A-Z]{16}|gh[pos]_\w{30}|xox[abp]-\d|sk-[\w-]{20})"
)
_CONSTANT = re.compile(rb"(?i)\n(?=\w+[ :=])(?:\w*_)?" + _WORDS + rb"""(?: *: *str)? *= *b?["'][^"'\s]{6}""")


def is_key(file: Path, content: bytes) -> bool:
    """Return whether a file holds a private key, environment variables or an installer's settings."""
    return bool(_KEY_FILE.fullmatch(file.name) or _PRIVATE_KEY.search(content))


def in_module(file: Path, content: bytes) -> bool:
    """Return whether a Python file seems to hold secrets."""
    is_named = _MODULE_NAME.search(file.stem) or _DIRECTORY_NAME.fullmatch(file.parent.name)
    return bool(is_named or _CONSTANT.search(b"\n" + content) or _PRIVATE_KEY.search(content))


def in_resource(name: str, content: bytes) -> bool:
    """Return whether any other file seems to hold secrets. `name` is its path in the project."""
    *directories, base = name.split("/")
    return bool(_NAME.search(base) or any(map(_DIRECTORY_NAME.fullmatch, directories)) or _SETTING.search(content))
