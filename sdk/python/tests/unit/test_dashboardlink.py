"""The dashboard link of a client that knows only the scheduler's address."""

from __future__ import annotations

import pytest

from gdask._clusters import dashboardlink


@pytest.mark.parametrize(
    ("formatted", "reported", "expected"),
    [
        ("http://head:8787/status", "http://10.0.0.1:8787/a/b/status", "http://head:8787/a/b/status"),
        ("http://head:8787/status", "http://[::1]:8787/a/key-ABC/status", "http://head:8787/a/key-ABC/status"),
        ("http://head:8787/a/status", "http://head:8787/a/status", "http://head:8787/a/status"),
        ("http://head:8787/status", "https://hub:8000/proxy/8787/status", "http://head:8787/status"),
        ("http://head:8787/status", "", "http://head:8787/status"),
        ("/proxy/8787/status", "http://head:8787/key-ABC/status", "/proxy/8787/key-ABC/status"),
    ],
)
def test_link_has_prefix_and_key(formatted: str, reported: str, expected: str) -> None:
    assert dashboardlink.with_key(formatted, reported) == expected
