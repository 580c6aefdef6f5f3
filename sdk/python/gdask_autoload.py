"""Load token support when a Dask worker or nanny starts, in programs that do not import gdask.

A preload in Dask's configuration would replace the site's preloads, and travel with that
configuration to machines without gdask. So every interpreter of the environment imports this module
instead, and it must import nothing slow. Python 3.15 and later read gdask_autoload.start, and then skip
the import in gdask_autoload.pth.
"""

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import ModuleType
    from typing import Any


class _Finder:
    """An import hook that waits for the module with the base class of Dask's servers."""

    def find_spec(self, name: str, path: "Any" = None, target: "Any" = None) -> "ModuleSpec | None":
        if name != "distributed.node":
            return None

        for finder in sys.meta_path[sys.meta_path.index(self) + 1 :]:
            spec = finder.find_spec(name, path, target) if hasattr(finder, "find_spec") else None
            if spec is not None:
                loader: Any = _Loader(spec.loader)
                spec.loader = loader
                return spec
        return None


class _Loader:
    """Wraps the module's real loader."""

    def __init__(self, loader: "Any") -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> "Any":
        return getattr(self._loader, name)

    def exec_module(self, module: "ModuleType") -> None:
        self._loader.exec_module(module)
        server = getattr(module, "ServerNode", None)
        if hasattr(server, "start"):  # an unknown Dask release must still import
            _load_before_start(server)


def _load_before_start(server: "Any") -> None:
    import functools

    original = server.start

    @functools.wraps(original)
    async def start(self: "Any", *args: "Any", **options: "Any") -> "Any":
        import distributed

        if isinstance(self, (distributed.Worker, distributed.Nanny)):
            import gdask_token  # noqa: F401
        return await original(self, *args, **options)

    server.start = start


def entry_point() -> None:
    """Do nothing. A .start file must name a function, but only the import runs once if Python reads the file twice."""


sys.meta_path.insert(0, _Finder())
