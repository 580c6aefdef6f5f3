"""Run an unmodified Dask program on the gdask scheduler: `python -m gdask program.py`."""

from __future__ import annotations

import builtins
import io
import os
import runpy
import sys
import zipfile
from importlib.machinery import SourceFileLoader
from types import ModuleType, TracebackType

from gdask.patch import patch_dask

USAGE = """\
Run an unmodified Dask program on the gdask scheduler:

    python -m gdask program.py [arguments ...]
    python -m gdask -m module [arguments ...]

Calls that would start a Dask scheduler, such as Client() and LocalCluster(),
start a gdask scheduler instead.
"""


def main() -> None:
    """Run the script or module named on the command line as `__main__`, like `python` does."""
    arguments = sys.argv[1:]
    if not arguments or arguments[0] in ("-h", "--help"):
        print(USAGE, end="")
        sys.exit(0 if arguments else 2)

    is_module = arguments[0] == "-m" and len(arguments) > 1
    if arguments[0].startswith("-") and not is_module:
        sys.exit(f"python -m gdask: invalid option {arguments[0]!r}; specify a script, or -m and a module name")

    patch_dask()
    sys.modules["__main__"] = ModuleType("__main__")
    sys.modules["__main__"].__dict__["__builtins__"] = builtins

    try:
        if is_module:
            sys.argv = arguments[1:]
            runpy._run_module_as_main(arguments[1])  # type: ignore[attr-defined]  # what `python -m` calls
        else:
            sys.argv = arguments
            run_file(arguments[0])
    except BaseException as error:
        hide_own_frames(error)
        raise


def run_file(path: str) -> None:
    """Run a script, directory or zip file like `python path` does."""
    is_archive = os.path.isdir(path) or zipfile.is_zipfile(path)  # contains a __main__.py
    is_safe = getattr(sys.flags, "safe_path", sys.flags.isolated)
    if not is_safe:
        del sys.path[0]  # the working directory, added by -m

    if is_archive:
        sys.path.insert(0, os.path.abspath(path))
        runpy._run_module_as_main("__main__", False)  # type: ignore[attr-defined]
        return
    if not is_safe:
        sys.path.insert(0, os.path.dirname(os.path.realpath(path)))

    path = os.path.abspath(path)
    try:
        with io.open_code(path) as file:
            source = file.read()
    except OSError as error:
        print(f"python -m gdask: can't open file {path!r}: {error}", file=sys.stderr)
        sys.exit(2)

    code = compile(source, path, "exec", dont_inherit=True)
    names = sys.modules["__main__"].__dict__
    names.update(__file__=path, __loader__=SourceFileLoader("__main__", path))
    if sys.version_info < (3, 15):
        names["__cached__"] = None
    exec(code, names)


def hide_own_frames(error: BaseException) -> None:
    """Hide this module's frames from the traceback of an uncaught exception."""
    traceback = error.__traceback__
    hook = sys.excepthook
    while traceback and traceback.tb_frame.f_code.co_filename == __file__:
        traceback = traceback.tb_next

    def show(kind: type[BaseException], error: BaseException, _: TracebackType | None) -> None:
        hook(kind, error.with_traceback(traceback), traceback)

    sys.excepthook = show


if __name__ == "__main__":
    main()
