"""Split functions, classes and modules into what identifies them, and the code and globals that they refer to."""

from __future__ import annotations

import dis
import functools
import importlib.util
import os
import re
import sys
import types
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from gdask._code import coderoots, definitions
from gdask_compat import importedcode
from gdask_pickle import lazyimports

PACKAGE = "package "  # begins the label of an installed package

_LOOKUPS = ("__import__", "eval", "exec", "globals")  # with these builtins, a function can run code that it does not name
_LOOKUP_METHODS = ("import_module", "__subclasses__")
_EXTENSIBLE = (("pandas", "DataFrame"), ("pandas", "Series"), ("pandas", "Index"), ("xarray", "DataArray"), ("xarray", "Dataset"))
_OWN_DIRECTORY = os.path.dirname(os.path.dirname(__file__)) + os.sep

# Attributes of a class that do not affect results, or that Python adds on demand.
_BOOKKEEPING = frozenset([
    "__annotate_func__", "__annotations__", "__annotations_cache__", "__dataclass_fields__", "__dict__", "__doc__", "__firstlineno__",
    "__slotnames__", "__weakref__", "_abc_impl",
])  # fmt: skip


class Definition:
    """A piece of code that a user may edit or upgrade. Equal ones have the same content."""

    def __init__(self, label: str, identity: Any, module: str, content: Any, subject: Any = None) -> None:
        self.label = label  # how reports name it
        self.module = module
        self.content = content  # returns the objects that it consists of, and other definitions that it uses
        self.subject = subject  # the function or class; for a project's module that counts as a whole, its name
        self._identity = label, identity

    def __hash__(self) -> int:
        return hash(self._identity)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Definition) and self._identity == other._identity


class UnresolvedError(Exception):
    """A function refers to code that this process cannot find."""


def identify(value: Any) -> tuple[Any, Definition]:
    """Return what makes a function, class or module the same one after an edit, and its definition."""
    if isinstance(value, types.ModuleType):
        return value.__name__.encode(), _module_definition(value.__name__)

    module = str(value.__module__)
    name = f"{module}:{value.__qualname__}".encode()  # as bytes, names are not taken for paths
    label = _label(module, value.__qualname__)
    if isinstance(value, type):
        if not is_project(module):
            return name, _module_definition(module)
        return name, Definition(label, id(value), module, lambda: (_class_content(value), []), value)

    home = str(value.__globals__.get("__name__"))  # a decorator's wrapper has the name of another module's function
    namesake = _lookup(module, value.__qualname__)
    is_global = namesake is value
    if is_global and not is_project(module):
        return name, _module_definition(module)

    is_decorated = namesake is not None and not isinstance(namesake, types.FunctionType) and not value.__closure__  # as by @delayed
    if is_global or (is_decorated and is_project(home)):
        return name, Definition(label, id(value), module, lambda: ((_body_of(value, home), _captured(value)), _used_by(value, home)), value)

    # A program makes many functions from one local definition, so what they capture is an argument.
    if not is_project(home):
        return (name, _captured(value), _body_of(value, home)), _module_definition(home)

    body = value.__code__ if value.__name__ == "<lambda>" else None  # nothing else tells lambdas apart
    identity = id(value.__code__), id(value.__globals__)
    return (name, _captured(value), body), Definition(label, identity, module, lambda: (value.__code__, _used_by(value, home)), value)


def _body_of(function: types.FunctionType, home: str) -> Any:
    """Return a function's code. Installed code counts by its place, so that its strings are not taken for paths."""
    code = function.__code__
    return code if is_project(home) else f"{home}:{code.co_name}:{code.co_firstlineno}".encode()


def is_project(module: str) -> bool:
    """Return whether a module is the program's own, as opposed to part of Python or an installed package."""
    if module.partition(".")[0] in sys.builtin_module_names:
        return False
    file = _file_of(module)
    return module == "__main__" or (not _is_installed(file) if file else module.partition(".")[0] not in sys.stdlib_module_names)


def files_of(module: str) -> list[Path]:
    """Return a module's or package's files, and the project's files that they import."""
    starts = {Path(file)} if (file := _file_of(module)) else set()
    for directory in getattr(_find_spec(module), "submodule_search_locations", None) or ():
        starts.update(Path(directory).glob("*.py"))

    roots = [root for root in (Path(entry).resolve() for entry in sys.path) if not coderoots.is_installed(root)]
    top = module.partition(".")[0]
    mapped = {top: Path(_file_of(top)).parent} if _file_of(top).endswith("__init__.py") else {}  # an editable package
    files = starts | coderoots.imported_files(starts, roots, mapped)
    return sorted(filter(Path.is_file, files))


def version_of_module(module: str) -> str:
    """Return the version that workers have of a project's module if they import the same code, or "" if it is unknown."""
    if not is_project(module):
        return ""
    if module in sys.modules:
        found = importedcode.tracker().modules.get(module)
        return found.code if found and found.code != importedcode.EDITED else ""
    source = importedcode.source_of(_find_spec(module))
    return "" if source is None else definitions.version_of(source)


def extensions(name: str) -> Iterator[Any]:
    """Yield the accessors and methods with a name that the project has added to the classes of pandas and xarray."""
    for package, cls in _EXTENSIBLE:
        member = getattr(getattr(sys.modules.get(package), cls, None), "__dict__", {}).get(name)
        member = getattr(member, "_accessor", None) or getattr(member, "fget", member)
        if isinstance(member, (type, types.FunctionType)) and is_project(str(member.__module__)):
            yield member


def _label(module: str, name: str) -> str:
    name = name.rpartition("<locals>.")[2]
    return name if module == "__main__" else f"{module}.{name}"


def _module_definition(module: str) -> Definition:
    if is_project(module):
        return Definition(f"module {module}", None, module, lambda: (_versions_of(module), []), module)
    package = module.partition(".")[0]
    return Definition(PACKAGE + package, None, module, lambda: (_version_of(package).encode(), []))


def _versions_of(module: str) -> list[str]:
    if module not in sys.modules and not _find_spec(module):
        raise UnresolvedError(f"it imports {module}, which this program cannot find")
    sources = ((file, file.read_bytes()) for file in files_of(module))
    return sorted(definitions.version_of(data) if file.suffix == ".py" else importedcode.digest_of_source(data) for file, data in sources)


@functools.cache
def _version_of(package: str) -> str:
    spec = getattr(sys.modules.get(package), "__spec__", None) or _find_spec(package)
    distribution = spec and spec.has_location and importedcode.distribution_of(spec)
    return distribution.version if distribution else ""


@functools.cache
def _is_installed(file: str) -> bool:
    return file.startswith(_OWN_DIRECTORY) or coderoots.is_installed(Path(file).resolve())


def _file_of(module: str) -> str:
    if module in sys.modules:
        return str(getattr(sys.modules[module], "__file__", None) or "")
    spec = _find_spec(module)
    return str(spec.origin) if spec and spec.has_location else ""


def _find_spec(module: str) -> Any:
    """Find a module without importing its parents."""
    parent, _, name = module.rpartition(".")
    with suppress(Exception):
        if not parent or module in sys.modules:
            return importlib.util.find_spec(module)
        return importlib.machinery.PathFinder.find_spec(name, list(_find_spec(parent).submodule_search_locations))
    return None


def _lookup(module: str, qualified_name: str) -> Any:
    return functools.reduce(lambda owner, name: getattr(owner, name, None), qualified_name.split("."), sys.modules.get(module))


def _class_content(cls: type) -> Any:
    members = {name: member for name, member in vars(cls).items() if name not in _BOOKKEEPING}
    for name, member in members.items():
        if isinstance(member, functools.cached_property):  # it has a lock before Python 3.12
            members[name] = member.func
    fields = [(name, str(field.type).encode()) for name, field in vars(cls).get("__dataclass_fields__", {}).items()]
    return cls.__bases__, members, fields


def _captured(function: types.FunctionType) -> Any:
    cells = []
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # not assigned yet
            cells.append(cell.cell_contents)
    return cells, function.__defaults__, function.__kwdefaults__, vars(function)


def _used_by(function: types.FunctionType, module: str) -> list[Definition]:
    """Return the globals that a function of the project reads, and the modules that it imports."""
    if not is_project(module):
        return [_module_definition(module)]

    lazyimports.resolve_globals(function)  # a placeholder would hide the code behind it
    return [found for code in definitions.code_in(function.__code__) for found in _references(code, module, function.__globals__)]


def _references(code: types.CodeType, module: str, namespace: dict[str, Any]) -> Iterator[Definition]:
    queried = (name for text in code.co_consts if isinstance(text, str) for name in re.findall(r"@(\w+)", text))  # DataFrame.query
    for name in filter(namespace.__contains__, queried):
        yield from _global_definition(module, name, lazyimports.resolve(namespace, name), iter(()))
    yield from (identify(member)[1] for name in code.co_names for member in extensions(name))

    steps = [step for step in dis.get_instructions(code) if step.opname != "EXTENDED_ARG"]
    imported = ""
    for index, step in enumerate(steps):
        is_global = step.opname in ("LOAD_GLOBAL", "LOAD_NAME")
        if step.opcode in dis.hasname and (step.argval in _LOOKUP_METHODS or (is_global and step.argval in _LOOKUPS)):
            raise UnresolvedError(f"it finds code with {step.argval}")

        if step.opname == "IMPORT_NAME":
            level = steps[index - 2].argval
            imported = importlib.util.resolve_name("." * level + step.argval, namespace.get("__package__"))
            yield _module_definition(imported)
        elif step.opname == "IMPORT_FROM" and _file_of(f"{imported}.{step.argval}"):
            yield _module_definition(f"{imported}.{step.argval}")
        elif is_global and step.argval in namespace:
            following = map(steps.__getitem__, range(index + 1, len(steps)))
            yield from _global_definition(module, step.argval, namespace[step.argval], following)


def _global_definition(module: str, name: str, value: Any, following: Iterator[dis.Instruction]) -> Iterator[Definition]:
    """Yield the definition of a global. With `helpers.clean`, a function uses only that part of the module."""
    for step in following:
        is_member = isinstance(value, types.ModuleType) and step.opname in ("LOAD_ATTR", "LOAD_METHOD") and step.argval in vars(value)
        if not is_member or not is_project(value.__name__):
            break
        module, name, value = value.__name__, step.argval, lazyimports.resolve(vars(value), step.argval)

    if type(value).__name__ == "lazy_import":
        raise UnresolvedError(f"its lazy import of {name} fails in this program")
    if value is not os.environ:  # it differs in every Slurm job, and workers have their own
        yield Definition(_label(module, name), ("global", id(value)), module, lambda: (value, []))
