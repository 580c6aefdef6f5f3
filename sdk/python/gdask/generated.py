"""Find modules that users generate from gdask's protobuf files, such as gdask.plugin.v1.

These modules live in other directories that are also named gdask.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Iterator


class SearchPath(list[str]):
    """The package's `__path__`, including directories added to `sys.path` after gdask was imported."""

    def __iter__(self) -> Iterator[str]:
        known = self[:]
        yield from known  # the import of one of the package's own modules stops here, before the slow search

        self[:] = pkgutil.extend_path(known, "gdask")
        yield from self[len(known) :]
