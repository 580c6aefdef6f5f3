"""A Python interpreter that starts in milliseconds.

Each test's scheduler has its own Python process, which would take a second to import Dask. Instead,
one server process imports Dask once and forks the others. `Server` starts that process.
`Server.python` is the path of a launcher that behaves like an interpreter and accepts `-c CODE` or
`FILE ...`.
"""

from __future__ import annotations

import contextlib
import gc
import importlib
import json
import os
import pathlib
import runpy
import selectors
import signal
import socket
import struct
import subprocess
import sys
import traceback

MODULES = (
    "grpc", "distributed", "distributed.scheduler", "distributed.shuffle", "dask.array", "dask.dataframe", "dask.bag",
    "numpy", "pandas", "pyarrow", "pytest", "runpy", "concurrent.futures",
)

# The launcher passes its arguments, environment and open files to the server, forwards
# signals, and exits with the fork's exit code. If the launcher is killed, its connection
# closes and the server kills the fork.
PROGRAM = """#!{python} -IS
import os, signal, socket, struct, sys
import json
files = [n for n in map(int, os.listdir("/dev/fd")) if n < 3 or n > 2 and os.path.exists("/dev/fd/%d" % n) and os.get_inheritable(n)]
server = socket.socket(socket.AF_UNIX)
server.connect({path!r})
request = json.dumps([sys.argv, dict(os.environ), os.getcwd(), files]).encode()
socket.send_fds(server, [struct.pack("<I", len(request))], files)
server.sendall(request)
for number in (signal.SIGTERM, signal.SIGINT):
    signal.signal(number, lambda n, _: server.send(bytes([n])))
answer = server.recv(1)
os._exit(answer[0] if answer else 1)
"""


class Server:
    """The fork server, which has Dask imported. It exits when the current process does."""

    def __init__(self, directory: pathlib.Path):
        self.python = directory / "python"
        path = directory / "fastpython.sock"
        # A #! line cannot have spaces, as a virtual environment in the checkout may. The launcher needs no packages.
        self.python.write_text(PROGRAM.format(python=os.path.realpath(sys.executable), path=str(path)))
        self.python.chmod(0o700)
        # The threads of numerical libraries would not survive a fork.
        env = os.environ | {"OPENBLAS_NUM_THREADS": "1", "OMP_NUM_THREADS": "1"}
        self.process = subprocess.Popen(
            [sys.executable, __file__, path, self.python], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env
        )
        if not self.process.stdout.readline():
            raise RuntimeError("fork server exited during startup; see its output above")

    def close(self) -> None:
        self.process.stdin.close()
        self.process.wait(30)


class Forks:
    """Forks an interpreter for each launcher that connects, and reports the fork's exit code to it."""

    def __init__(self, path: str):
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind(path)
        self.listener.listen(100)
        self.programs: dict[int, socket.socket] = {}  # keyed by the fork's PID
        self.wakeup, self.waker = socket.socketpair()
        self.waker.setblocking(False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        signal.set_wakeup_fd(self.waker.fileno(), warn_on_full_buffer=False)

    def serve(self):
        """Serve requests. Return the request in each fork, or None in the server once its parent exits."""
        with selectors.DefaultSelector() as selector:
            for source in (self.listener, self.wakeup, sys.stdin.buffer):
                selector.register(source, selectors.EVENT_READ)
            while True:
                for key, _ in selector.select():
                    if key.fileobj is sys.stdin.buffer:
                        return None
                    if key.fileobj is self.listener:
                        program, _ = self.listener.accept()
                        try:
                            request, files = receive(program)
                        except (OSError, EOFError):  # the launcher was killed
                            program.close()
                            continue
                        if (pid := os.fork()) == 0:
                            self.leave(program)
                            return request, files
                        for file in files:
                            os.close(file)
                        self.programs[pid] = program
                        selector.register(program, selectors.EVENT_READ, pid)
                    elif key.fileobj is self.wakeup:
                        self.wakeup.recv(1000)
                        self.reap(selector)
                    elif key.data in self.programs:
                        self.pass_on(key.data, selector)

    def leave(self, program: socket.socket) -> None:
        """Release the server's resources in a fork."""
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        for s in (self.listener, self.wakeup, self.waker, program, *self.programs.values()):
            s.close()

    def reap(self, selector) -> None:
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                pid, status = ended
                program = self.programs.pop(pid)
                with contextlib.suppress(KeyError):  # already unregistered if the launcher was killed
                    selector.unregister(program)
                with contextlib.suppress(OSError):
                    program.send(bytes([os.waitstatus_to_exitcode(status) % 256]))
                program.close()

    def pass_on(self, pid: int, selector) -> None:
        """Forward a signal to a fork, or kill the fork if its launcher was killed."""
        number = self.programs[pid].recv(1)
        os.kill(pid, number[0] if number else signal.SIGKILL)
        if not number:
            selector.unregister(self.programs[pid])


def receive(program: socket.socket) -> tuple[list, list[int]]:
    size, files, _, _ = socket.recv_fds(program, 4, 100)
    if len(size) < 4:
        raise EOFError
    rest = struct.unpack("<I", size)[0]
    text = b""
    while len(text) < rest:
        if not (part := program.recv(rest - len(text))):
            raise EOFError
        text += part
    return json.loads(text), files


def become(argv: list[str], env: dict[str, str], directory: str, numbers: list[int], files: list[int]) -> None:
    """Adopt the launcher's open files, environment and working directory."""
    spare = [os.dup2(f, 200 + i) for i, f in enumerate(files)]  # move to unused descriptors
    for f in files:
        os.close(f)
    for f, number in zip(spare, numbers):
        os.dup2(f, number)
        os.close(f)
    os.environ.clear()
    os.environ.update(env)
    os.chdir(directory)
    sys.modules["numpy"].random.seed()  # otherwise all forks produce the same random numbers
    if config := env.get("DASK_TESTS_CONFIG"):  # Dask loaded its configuration before the fork
        import dask.config

        dask.config.update(dask.config.config, json.loads(config))
    sys.argv = argv[1:]


def main() -> None:
    path, python = sys.argv[1:]
    for name in MODULES:
        importlib.import_module(name)
    gc.collect()
    gc.freeze()
    forks = Forks(path)
    print("ready", flush=True)
    asked = forks.serve()
    if asked is None:
        signal.set_wakeup_fd(-1)
        for pid in forks.programs:
            os.kill(pid, signal.SIGKILL)
        return
    (argv, env, directory, numbers), files = asked
    become(argv, env, directory, numbers, files)
    sys.executable = python
    os._exit(run())  # skip interpreter shutdown, which would copy many of the shared pages


def run() -> int:
    """Run the code or file given in sys.argv and return the exit code."""
    try:
        if sys.argv[0] == "-c":
            exec(compile(sys.argv[1], "<string>", "exec"), {"__name__": "__main__"})
        else:
            sys.path[0] = os.path.dirname(sys.argv[0])
            runpy.run_path(sys.argv[0], run_name="__main__")
        return 0
    except SystemExit as e:
        if isinstance(e.code, str):
            print(e.code, file=sys.stderr)
        return e.code if isinstance(e.code, int) else int(e.code is not None)
    except BaseException:
        traceback.print_exc()
        return 1
    finally:
        sys.stdout.flush()
        sys.stderr.flush()


if __name__ == "__main__":
    main()
