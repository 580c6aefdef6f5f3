"""Recognize files that probably hold secrets. This backs up the allow-list of projectcode.py; it cannot be complete."""

from __future__ import annotations

import functools
import re
from pathlib import Path
from typing import NamedTuple

MAX_READ = 1_000_001  # bytes of a file that are searched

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
    rb"|://[^\s/:@]*:[^\s/@${]+@|\bsk-[\w-]{20}"
    rb"""|(?im:(?:^[ \t-]*|["'.-])pass["']?[ \t]*[:=][ \t]*["']?(?!null\b|none\b|true\b|false\b)"""
    rb"""[^\s"'$%{\[<][^\s"']{4,}(?:["']|\s*$|\s+#))"""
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
_RANDOM = rb"(?![a-z_]+-)(?=[\w+/-]*\d[a-z]+\d|[\w+/-]*[a-z]\d+[a-z]|[\w+/-]*\d{6})(?=[\w+/-]*[a-z])(?=[\w+/-]*[a-z\d]{12})[\w+/-]{16}"
_LITERAL = rb"""\s*b?["'](?![{<$%])[^"'\s]{6,}["']\s*\)"""

# The next three lists are searched in lower case. Most things called "key" are no secret, so its value must look random.
_HEADERS_AND_KEYS = [
    re.compile(pattern)
    for pattern in (rb"""key(?:["']\]?)?(?: *: *str)?[ \t]*[:=][ \t]*b?["']?""" + _RANDOM + rb"""[\w+/=.-]*(?:["']|[ \t\r]*(?:\n|$|#))""",
                    rb"bearer +(?=[\w.~+/-]*\d)[\w.~+/-]{12}",
                    rb"""authorization["'\]]*[ \t]*[:=][ \t]*["']?(?:bearer|basic|token) +[\w.~+/=-]{8}""")
]  # fmt: skip
_ASSIGNMENTS = [re.compile(target + _VALUE) for target in _TARGETS]
_CALLS = [
    re.compile(call + _LITERAL)
    for call in (rb"""env(?:iron\.(?:get|setdefault))?\(\s*["']\w*(?:secret|passw(?:or)?d|_pass|token|_key|apikey)["'],(?:\s*default=)?""",
                 rb"auth(?:\s*=\s*)?\(\s*[^,()\n]+,", rb"login\(\s*[^,()\n]+,")
]  # fmt: skip

_URL = re.compile(rb"://[^\s/:@]*:(?!%[s(]|<|\*|pass(?:word)?@)[^\s/@${]+@")
_TOKENS = [
    re.compile(re.escape(prefix) + rb"(?<![A-Za-z0-9_-]" + re.escape(prefix) + rb")" + rest)
    for prefix, rest in (
        (b"AKIA", rb"[0-9A-Z]{16}"), (b"ASIA", rb"[0-9A-Z]{16}\b"),  # AWS
        (b"AIza", rb"[\w-]{30}"), (b"ya29.", rb"[\w-]{20}"), (b"GOCSPX-", rb"[\w-]{20}"),  # Google
        (b"gh", rb"[pousr]_\w{30}"), (b"github_pat_", rb"\w{20}"), (b"gl", rb"(?:pat|rt|dt|ptt)-[\w-]{20}"),
        (b"xox", rb"[abeprs]-\d"), (b"xapp-", rb"\d-\w"), (b"hooks.slack.com/", rb"\w+/T\w+/\w+/\w{8}"),
        (b"discord", rb"(?:app)?\.com/api/webhooks/\d+/[\w-]{20}"),
        (b"sk-", rb"(?=[\w-]*\d)[\w-]{20}"),  # OpenAI and Anthropic
        (b"sk_", rb"(?:live|test)_\w{16}"), (b"rk_live_", rb"\w{16}"), (b"whsec_", rb"\w{20}"),  # Stripe
        (b"hf_", rb"[A-Za-z0-9]{30}"), (b"gsk_", rb"[A-Za-z0-9]{30}"), (b"r8_", rb"[A-Za-z0-9]{30}"), (b"xai-", rb"[A-Za-z0-9]{30}"),
        (b"pypi-", rb"Ag[\w-]{30}"), (b"npm_", rb"[A-Za-z0-9]{30}"), (b"dckr_pat_", rb"[\w-]{20}"), (b"dapi", rb"[0-9a-f]{32}"),
        (b"SG.", rb"[\w-]{20,}\.[\w-]{20}"), (b"dop_v1_", rb"\w{30}"), (b"shpat_", rb"\w{30}"), (b"hvs.", rb"[A-Za-z0-9]{24}"),
        (b"AGE-SECRET-KEY-", rb"\w{20}"), (b"eyJ", rb"[\w-]{10,}\.eyJ[\w-]{10,}\.[\w-]{10}"),  # the last is a JSON Web Token
    )
]  # fmt: skip


class Verdict(NamedTuple):
    """What a file seems to hold."""

    is_key: bool
    is_secret: bool


def inspect(file: Path, name: str, is_binary: bool = False) -> Verdict:
    """Judge a file, whose path in the project is `name`. It is read again only if it has changed. Raise OSError if it is unreadable."""
    status = file.stat()
    return _inspect(file, name, is_binary, (status.st_mtime_ns, status.st_ctime_ns, status.st_size, status.st_ino))


@functools.lru_cache(maxsize=100_000)
def _inspect(file: Path, name: str, is_binary: bool, version: tuple[int, ...]) -> Verdict:
    with open(file, "rb") as source:
        content = b"" if is_binary else source.read(MAX_READ)

    target = file.resolve() if file.is_symlink() else file
    if file.suffix == ".py":
        return Verdict(False, in_module(target, content))
    return Verdict(is_key(target, content), not is_binary and (in_resource(name, content) or in_resource(target.name, b"")))


def is_key(file: Path, content: bytes) -> bool:
    """Return whether a file holds a private key, environment variables or an installer's settings."""
    return bool(_KEY_FILE.fullmatch(file.name) or _PRIVATE_KEY.search(content))


def in_module(file: Path, content: bytes) -> bool:
    """Return whether a Python file seems to hold secrets."""
    is_named = _MODULE_NAME.search(file.stem) or _DIRECTORY_NAME.fullmatch(file.parent.name)
    if is_named or any(pattern.search(content) for pattern in (_PRIVATE_KEY, _URL, *_TOKENS)):
        return True

    lowered = b"\n" + content.lower()
    return any(pattern.search(lowered) for pattern in (*_ASSIGNMENTS, *_CALLS, *_HEADERS_AND_KEYS))


def in_resource(name: str, content: bytes) -> bool:
    """Return whether any other file seems to hold secrets. `name` is its path in the project."""
    *directories, base = name.split("/")
    content = (_SQL_COMPARISON if base.endswith(".sql") else _SPECIAL_TOKEN).sub(b" ", content)
    if _NAME.search(base) or any(map(_DIRECTORY_NAME.fullmatch, directories)):
        return True

    lowered = content.lower()
    return any(pattern.search(content) for pattern in (_SETTING, *_TOKENS)) or any(pattern.search(lowered) for pattern in _HEADERS_AND_KEYS)
