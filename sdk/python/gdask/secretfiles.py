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
_SPECIAL_TOKEN = re.compile(rb"\b(?:pad|unk|bos|eos|sep|cls|mask)_token")  # of a language model's vocabulary
_SQL_COMPARISON = re.compile(rb"\s=\s+[A-Za-z_@]\w*\b(?!')")  # with a column or variable

# Each of these starts with a literal, which makes searching for all of them faster than for one pattern with alternatives.
_VALUE = rb"""(?:["']\]?)?(?: *: *str)? *[:=] *b?["'](?!\$?\{|%\(|<\S*>["'])[^"'\s]{6}"""
_TARGETS = (
    rb"secret(?:[_-]?key)?", rb"pass(?:w(?:or)?d|phrase|(?<=_pass))", rb"pwd", rb"credentials?", rb"api[_-]?key",
    rb"acc(?:ess|ount)[_-]?key", rb"private[_-]?key",
    rb"""token(?:(?<=[\n_]token)|(?=[^\n\w]+[\w-]{0,200}\d))""",  # Dask's own token="from-array" is a name
)  # fmt: skip
_ASSIGNMENTS = [re.compile(target + _VALUE) for target in _TARGETS]  # in lower case
_LITERALS = [
    re.compile(pattern)
    for pattern in (rb"://[^\s/:@]*:(?!%[s(]|<|\*|pass(?:word)?@)[^\s/@${]+@", rb"AKIA[0-9A-Z]{16}", rb"gh[pos]_\w{30}", rb"xox[abp]-\d",
                    rb"sk-(?<![\w-]sk-)(?=[\w-]*\d)[\w-]{20}")
]  # fmt: skip


def is_key(file: Path, content: bytes) -> bool:
    """Return whether a file holds a private key, environment variables or an installer's settings."""
    return bool(_KEY_FILE.fullmatch(file.name) or _PRIVATE_KEY.search(content))


def in_module(file: Path, content: bytes) -> bool:
    """Return whether a Python file seems to hold secrets."""
    is_named = _MODULE_NAME.search(file.stem) or _DIRECTORY_NAME.fullmatch(file.parent.name)
    if is_named or any(pattern.search(content) for pattern in (_PRIVATE_KEY, *_LITERALS)):
        return True

    lowered = b"\n" + content.lower()
    return any(pattern.search(lowered) for pattern in _ASSIGNMENTS)


def in_resource(name: str, content: bytes) -> bool:
    """Return whether any other file seems to hold secrets. `name` is its path in the project."""
    *directories, base = name.split("/")
    content = (_SQL_COMPARISON if base.endswith(".sql") else _SPECIAL_TOKEN).sub(b" ", content)
    return bool(_NAME.search(base) or any(map(_DIRECTORY_NAME.fullmatch, directories)) or _SETTING.search(content))
