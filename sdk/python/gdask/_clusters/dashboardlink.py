"""Correct the dashboard links that Dask formats."""

from __future__ import annotations

import re

_KEYED_PAGE = re.compile(r"/key-[A-Z2-7]+/status$")  # the key opens the dashboard on systems that cannot identify local users
_DIRECT = re.compile(r"https?://[^/]+:(?P<port>\d+)(?P<path>/.*)")
_MISSING = re.compile(r'<strong>Dashboard: ?</strong>\s*<a href="(?:None)?"[^>]*>(?:None)?</a>')


def without_missing(html: str) -> str:
    """Remove the links that Dask's HTML views show for servers without a dashboard, such as gdask workers."""
    return _MISSING.sub("", html)


def without_key(line: str) -> str:
    """Return a line of the scheduler's output, for a log."""
    return _KEYED_PAGE.sub("/status", line)


def with_key(link: str, schedulers_link: str) -> str:
    """Return a link that Dask has formatted, with any prefix and key from the link that the scheduler reported."""
    # Keep Dask's host, which this client can reach. A link with another port leads to a proxy, whose path does not apply.
    reported = _DIRECT.fullmatch(schedulers_link)
    if reported and link.endswith(f":{reported['port']}/status"):
        return link.removesuffix("/status") + reported["path"]

    page = _KEYED_PAGE.search(schedulers_link)
    if not page or not link.endswith("/status") or _KEYED_PAGE.search(link):
        return link
    return link.removesuffix("/status") + page[0]
