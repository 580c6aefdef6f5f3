"""Correct the dashboard links that Dask formats."""

from __future__ import annotations

import re

_KEYED_PAGE = re.compile(r"/key-[A-Z2-7]+/status$")  # the key opens the dashboard on systems that cannot identify local users
_MISSING = re.compile(r'<strong>Dashboard: ?</strong>\s*<a href="(?:None)?"[^>]*>(?:None)?</a>')


def without_missing(html: str) -> str:
    """Remove the links that Dask's HTML views show for servers without a dashboard, such as gdask workers."""
    return _MISSING.sub("", html)


def with_key(link: str, schedulers_link: str) -> str:
    """Return a link that Dask has formatted, with the key from the link that the scheduler reported, if it has one."""
    page = _KEYED_PAGE.search(schedulers_link)
    if not page or not link.endswith("/status") or _KEYED_PAGE.search(link):
        return link
    return link.removesuffix("/status") + page[0]
