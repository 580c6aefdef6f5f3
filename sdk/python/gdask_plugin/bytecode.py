"""Load the packages that the command has just unpacked without compiling them.

Compiling them would make every Python process start a sixth more slowly. The wheel has copies, whose
bytecode pip and Python cache as for any installed module. A copy is used only if its source is
identical, so the code that runs is the command's, whichever version of the wheel is installed.
"""

from __future__ import annotations

import functools
import os
import sys
from contextlib import suppress
from importlib.machinery import SOURCE_SUFFIXES, FileFinder, SourceFileLoader
from types import CodeType

COPIES = os.path.join("gdask", "_embedded")  # in the wheel, for the packages that it does not install by name


def use_installed(unpacked: str) -> None:
    """Make the packages in a directory use the bytecode of their installed copies."""
    packages = [os.path.join(unpacked, name) for name in os.listdir(unpacked) if name.startswith("gdask_")]
    for directory in (unpacked, *packages):
        sys.path_importer_cache[directory] = FileFinder(directory, (_Loader, SOURCE_SUFFIXES))


class _Loader(SourceFileLoader):
    def get_code(self, fullname: str) -> CodeType | None:
        directory, name = os.path.split(self.path)
        if installed := _find_installed(directory):
            copy = os.path.join(installed, name)
            with suppress(OSError):  # another version may lack the file
                if self.get_data(copy) == self.get_data(self.path):
                    code = SourceFileLoader(fullname, copy).get_code(fullname)
                    return code and _moved(code, self.path)
        return super().get_code(fullname)


def _moved(code: CodeType, path: str) -> CodeType:
    """Return the code with another file name, so that tracebacks do not depend on a file that pip can replace."""
    constants = tuple(_moved(value, path) if isinstance(value, CodeType) else value for value in code.co_consts)
    return code.replace(co_filename=path, co_consts=constants)


@functools.cache
def _find_installed(directory: str) -> str | None:
    """Return the directory of another copy of an unpacked package: the wheel's, or the one in a source tree."""
    package = os.path.basename(directory)
    for entry in (entry for entry in sys.path if isinstance(entry, str)):
        for copy in (os.path.join(entry, COPIES, package), os.path.join(entry, package)):
            if copy != directory and os.path.isdir(copy):
                return copy
    return None
