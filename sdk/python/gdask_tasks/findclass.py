"""Find a worker class by its dotted name or entry point.

gdask also runs this file by itself to describe classes (see plugins/packagedclasses.go), so it must
not import the rest of this package.
"""

import base64
import filecmp
import hashlib
import importlib.machinery
import importlib.util
import json
import os
import re
import sys
import threading
import time
import traceback
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib import metadata
from itertools import takewhile
from typing import Any

GROUP = "gdask.worker_classes"
CLASS_PATH = "GDASK_PYTHON_WORKER_CLASS_PATH"  # directories with classes that no other place has
HELD_MODULES = "GDASK_PYTHON_WORKER_HELD_MODULES"  # a file with the entries of `stored`; see plugins/storedmodules.go
SENT_CLASSES = re.compile(r".*?/worker-classes(/.*)/@")  # a snapshot's copy of a directory; see interpreter/send.go

loaded: dict[str, dict[str, str]] = {}  # the file and checksum of each project module that the classes have imported
stored: dict[str, dict[str, Any]] = {}  # the modules that must not be loaded from edited files
restored: set[str] = set()  # those among them that have been loaded from the store


class ClassError(Exception):
    """A class cannot be used. The message is complete, so no traceback is shown."""


class StoredLoader(importlib.machinery.SourceFileLoader):
    """Loads a module's stored source under the name of its file."""

    def __init__(self, name: str, path: str, source: bytes) -> None:
        super().__init__(name, path)
        self.source = source

    def get_code(self, fullname: str) -> Any:
        return self.source_to_code(self.source, self.path)


def stored_spec(name: str, path: str, source: bytes) -> importlib.machinery.ModuleSpec | None:
    loader: Any = StoredLoader(name, path, source)  # the type stubs ask for load_module, which Python 3.15 has removed
    return importlib.util.spec_from_file_location(name, path, loader=loader)


def checksum_of(source: bytes) -> str:
    return "sha256:" + hashlib.sha256(source).hexdigest()


def source_of(spec: Any) -> bytes:
    return spec.loader.source if isinstance(spec.loader, StoredLoader) else bytes(spec.loader.get_data(spec.origin))


def with_sent_source(name: str, spec: importlib.machinery.ModuleSpec | None) -> importlib.machinery.ModuleSpec | None:
    """Give a module the source that the cluster has sent. It keeps its original path, next to which it may have data files."""
    for sent in filter(None, map(SENT_CLASSES.fullmatch, os.environ.get(CLASS_PATH, "").split(os.pathsep))):
        copy, original = sent[0], sent[1]
        if spec and spec.origin and (spec.origin.startswith(copy) or not spec.origin.startswith(original + os.sep)):
            continue

        found = importlib.machinery.PathFinder.find_spec(name, [os.path.join(copy, *name.split(".")[:-1])])
        if found and found.origin and found.origin.endswith(".py"):
            path = original + found.origin.removeprefix(copy)
            return stored_spec(name, path, source_of(found))
    return spec


def skip_stale_bytecode(spec: Any) -> None:
    """Python trusts bytecode if the source has the same size and modification time, which an edit can preserve."""
    with suppress(OSError):  # there is none
        if spec.cached and os.stat(spec.cached).st_mtime <= os.stat(spec.origin).st_ctime:
            spec.loader = StoredLoader(spec.name, spec.origin, source_of(spec))


class Recorder:
    """An import hook that replaces the edits that must not run, and notes each module's checksum before it runs."""

    def __init__(self, package: str) -> None:
        self.package = package
        self.started = time.time() - 0.01  # files get their times from a coarser clock
        self.found: dict[str, dict[str, str]] = {}
        self.searches: set[tuple[int, str]] = set()  # in progress, by thread and module
        if "GDASK_PYTHON_WORKER_BASE" not in os.environ:  # a sent snapshot does not change
            with suppress(KeyError, FileNotFoundError), open(os.environ[HELD_MODULES]) as file:
                stored.update(json.load(file))

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: Any = None) -> importlib.machinery.ModuleSpec | None:
        if (threading.get_ident(), name) in self.searches:  # another hook is asking all the others
            return None

        spec = self.ask_other_hooks(name, path, target)
        if not self.is_generated(spec):
            spec = with_sent_source(name, spec)
            if name in stored:
                spec = self.replace_edit(name, spec, stored[name])

        if type(getattr(spec, "loader", None)) is importlib.machinery.SourceFileLoader and self.is_own(name, spec):
            skip_stale_bytecode(spec)
        self.record(name, spec)
        return spec

    def is_own(self, name: str, spec: Any) -> bool:
        return bool(spec.origin.endswith(".py") and (name.partition(".")[0] == self.package or not is_installed(name, spec.origin)))

    def is_generated(self, spec: Any) -> bool:
        """Return whether the class's setup has just written a module. That is its output, and no part of its version."""
        with suppress(Exception):  # it has no file
            return not self.package and self.started <= os.stat(spec.origin).st_ctime <= time.time()
        return False

    def replace_edit(self, name: str, spec: Any, module: dict[str, Any]) -> Any:
        """Return a spec for the stored source if the file has one of the edits. Another copy may differ on this host on purpose."""
        found = ""
        with suppress(Exception):  # the module is missing
            found = checksum_of(source_of(spec))

        if found not in module["instead_of"] and "*" not in module["instead_of"]:
            return spec

        restored.add(name)
        source = base64.b64decode(module["source"])
        file = spec.origin if found in module["instead_of"] and found else module["file"]
        return stored_spec(name, file, source)

    def ask_other_hooks(self, name: str, path: Sequence[str] | None, target: Any) -> importlib.machinery.ModuleSpec | None:
        search = (threading.get_ident(), name)
        self.searches.add(search)
        try:
            hooks = takewhile(lambda hook: hasattr(hook, "find_spec"), list(sys.meta_path))  # Python calls the legacy ones
            return next(filter(None, (hook.find_spec(name, path, target) for hook in hooks)), None)
        finally:
            self.searches.discard(search)

    def record(self, name: str, spec: Any) -> None:
        with suppress(Exception):  # not every module has a source file
            if self.is_own(name, spec) and not self.is_generated(spec):
                self.found[name] = {"file": os.path.abspath(spec.origin), "checksum": checksum_of(source_of(spec))}


def is_installed(name: str, file: str) -> bool:
    """Return whether a module is part of Python, gdask or an installed package."""
    in_package = not {"site-packages", "dist-packages"}.isdisjoint(file.split(os.sep))
    is_own = name.partition(".")[0] == "gdask" or (name.startswith("gdask_") and not name.startswith("gdask_plugin_"))
    return in_package or is_own or file.startswith(os.path.dirname(os.__file__) + os.sep)


@contextmanager
def recording(package: str) -> Iterator[None]:
    """Add the project modules that a block imports to `loaded`, and all modules of the class's own top-level package."""
    before = set(sys.modules)
    recorder = Recorder(package)
    sys.meta_path.insert(0, recorder)
    try:
        yield
    finally:
        with suppress(ValueError):  # the class has replaced the list
            sys.meta_path.remove(recorder)

    for name, module in list(sys.modules.items()):
        if name in loaded or name in ("__main__", "__mp_main__") or (name in before and name.partition(".")[0] != package):
            continue
        if name not in recorder.found:  # it was imported earlier, or another hook came first
            with suppress(Exception):  # anything can be in sys.modules
                recorder.record(name, vars(module)["__spec__"])
        if name in recorder.found:
            loaded[name] = recorder.found[name]


def entry_points() -> list[dict[str, str]]:
    """Return the classes that installed packages provide, without importing them."""
    return [
        {"name": e.name, "target": f"{e.module}:{e.attr or ''}", "version": e.dist.version, "package": e.dist.name}
        for e in metadata.entry_points(group=GROUP)
        if e.dist is not None
    ]


def is_dotted(name: str) -> bool:
    return "." in name


def find(name: str) -> tuple[Any, str]:
    """Import a class, and return it with its version."""
    if is_dotted(name):
        for directory in filter(None, [os.getcwd(), *os.environ.get(CLASS_PATH, "").split(os.pathsep)]):
            if directory not in sys.path:
                sys.path.append(directory)  # last, so that it cannot shadow the modules that Dask imports later
        with recording(name.partition(".")[0]):
            cls = import_class(name)
        version = getattr(sys.modules.get(name.partition(".")[0]), "__version__", None)
        return cls, version if isinstance(version, str) else "0.0.0"

    found = [e for e in entry_points() if e["name"] == name]
    if len(found) > 1:
        raise ClassError(f"the packages {' and '.join(e['package'] for e in found)} both provide it; uninstall one, or use a dotted name")
    if not found:
        raise ClassError(f"no installed package has it as an entry point in {GROUP}")

    target = found[0]["target"]
    with recording(target.partition(":")[0].partition(".")[0]):
        cls = import_class(target)

    # The package's metadata belongs to the files on disk.
    versions = (stored[module]["version"] for module in restored if stored[module]["class"] == name)
    return cls, next(versions, found[0]["version"])


def import_class(path: str) -> type:
    """Import "module.Class" or "module:Class"."""
    module, _, attributes = path.partition(":") if ":" in path else path.rpartition(".")
    while True:
        try:
            found: Any = importlib.import_module(module)
            break
        except ModuleNotFoundError as e:
            if not f"{module}.".startswith(f"{e.name}."):
                raise  # the module exists, but one of its imports does not
            module, _, outer = module.rpartition(".")
            if not hasattr(sys.modules.get(module), outer):  # otherwise it is a nested class
                raise ClassError(f"no module named {e.name!r}; install its package for this interpreter, or add it to PYTHONPATH") from None
            attributes = f"{outer}.{attributes}"

    for attribute in attributes.split("."):
        if not hasattr(found, attribute):
            raise ClassError(f"{getattr(found, '__file__', None) or found.__name__} has no class {attribute!r}")
        found = getattr(found, attribute)
    if not isinstance(found, type):
        raise ClassError(f"{path} is a {type(found).__name__}, not a class")
    return found


def explain(error: BaseException) -> str:
    """Format an exception with the frames of the user's code."""
    if isinstance(error, ClassError) or hasattr(error, "problems"):
        return str(error)
    own = (os.path.dirname(explain.__code__.co_filename), os.path.dirname(importlib.machinery.__file__))
    stack = [f for f in traceback.extract_tb(error.__traceback__) if f.filename[0] != "<" and os.path.dirname(f.filename) not in own]
    text = "".join(traceback.format_exception_only(error)).strip()
    return "".join([text, "\nTraceback (most recent call last):\n", *traceback.format_list(stack)]).rstrip() if stack else text


def is_gdask_class(cls: type) -> bool:
    return issubclass(cls, getattr(sys.modules.get("gdask.classes"), "WorkerClass", ()))


def search_last(module: str, directories: Sequence[str]) -> dict[str, str]:
    """Let `find` import a top-level module from one of the directories, unless it is found anyway. Return what to report."""
    finder = importlib.machinery.PathFinder
    directory = next((d for d in directories if finder.find_spec(module, [d])), None)
    if directory is None:
        return {}

    usual = importlib.util.find_spec(module) or finder.find_spec(module, [os.getcwd()])
    beside = finder.find_spec(module, [directory])
    if usual is None or (beside and beside.origin and not usual.origin):  # as in Python, a mere directory hides no module
        os.environ[CLASS_PATH] = os.environ.get(CLASS_PATH, "") + os.pathsep + directory  # after a sent copy
        return {"moduleDir": directory}

    files = [spec.origin for spec in (usual, beside) if spec and spec.origin and os.path.isfile(spec.origin)]
    return {"used": files[0], "hidden": files[1]} if len(files) == 2 and _differ(files[0], files[1]) else {}


def _differ(first: str, second: str) -> bool:
    """Return whether two modules differ in their code. A package's __init__.py stands for all of its files."""
    if os.path.basename(first) != "__init__.py" or os.path.basename(second) != "__init__.py":
        return not filecmp.cmp(first, second, shallow=False)

    root, other = os.path.dirname(first), os.path.dirname(second)
    names = [os.path.relpath(os.path.join(parent, name), other) for parent, _, names in os.walk(other) for name in names]
    _, different, missing = filecmp.cmpfiles(root, other, [name for name in names if name.endswith(".py")], shallow=False)
    return bool(different or missing)


def describe(name: str, config: str | None) -> dict[str, Any]:
    """Describe a class, and check its JSON configuration if there is one."""
    path = list(sys.path)
    cls, version = find(name)
    file = getattr(sys.modules.get(cls.__module__), "__file__", None) or ""
    if is_gdask_class(cls):
        from gdask import classconfig

        described: dict[str, Any] = {"version": version, "file": file, "schema": classconfig.schema_of(cls)}
        try:
            if config is not None:
                classconfig.convert(cls, json.loads(config))  # a subclass's constructor may skip this
                cls(**json.loads(config))
        except classconfig.ConfigError as e:
            described["problems"] = e.problems
        except Exception as e:
            described["problems"] = [("", explain(e))]
        return described
    import distributed

    if not issubclass(cls, (distributed.Worker, distributed.Nanny)):
        raise ClassError(f"{cls.__name__} is not a subclass of gdask.WorkerClass or distributed.Worker")
    is_local = importlib.machinery.PathFinder.find_spec(top := name.partition(".")[0], path) is None
    is_local = is_local and is_dotted(name) and importlib.machinery.PathFinder.find_spec(top, [os.getcwd()]) is not None
    directory = os.getcwd() if is_local else ""
    return {"version": version, "file": file, "dask": f"{cls.__module__}.{cls.__qualname__}", "directory": directory}


def probe(name: str, directories: Sequence[str] = ()) -> None:
    """Print the installed classes as JSON, with a description of the named one if it exists."""
    config = os.environ.pop("GDASK_PYTHON_CLASS_CONFIG", None)
    sys.stdout.flush()
    out = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # modules may print when they are imported

    response: dict[str, Any] = {"python": sys.executable, "installed": [] if is_dotted(name) else entry_points()}
    if is_dotted(name) or any(e["name"] == name for e in response["installed"]):
        try:
            location = search_last(name.partition(".")[0], directories) if is_dotted(name) else {}
            response["class"] = describe(name, config) | location
            response["class"]["modules"] = {module: record["file"] for module, record in loaded.items()}
        except BaseException as e:  # includes SystemExit
            response["error"] = explain(e)

    sys.stdout = out
    print(json.dumps(response))
