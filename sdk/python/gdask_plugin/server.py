"""The process of a plugin: what a gdask host expects of one, over gRPC.

Beside the service of its kind a plugin has the base service of gdask's plugins, and what the go-plugin
protocol asks for: health ("plugin"), controller and stdio.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import fcntl
import importlib.util
import json
import logging
import os
import queue
import select
import shutil
import signal
import sys
import tempfile
import threading
import time

from gdask_plugin import codec

MISSING = 3  # the exit code for a missing package, told apart from a crash

try:
    import grpc
except ImportError as e:
    print(e, file=sys.stderr)
    sys.exit(MISSING)

END_TIMEOUT = 5  # seconds from the end of the host to that of this process
_NANNY_DIRECTORY = os.environ.get("GDASK_NANNY_DIRECTORY", "")  # read now, since a worker unsets it

LEVELS = {"trace": 5, "debug": 10, "info": 20, "warn": 30, "error": 40, "off": 60}

unary = grpc.unary_unary_rpc_method_handler
stream = grpc.unary_stream_rpc_method_handler
streams = grpc.stream_stream_rpc_method_handler


class JSONLines(logging.Formatter):
    """Log lines in the form that the host reads."""

    names = {10: "debug", 20: "info", 30: "warn", 40: "error", 50: "error"}

    def format(self, record: logging.LogRecord) -> str:
        text = record.getMessage()
        if record.exc_info:
            text += "\n" + self.formatException(record.exc_info)
        level = self.names.get(record.levelno, "info")
        return json.dumps({"@level": level, "@module": record.name, "@message": text})


class Plugin:
    """The base service and the end of the process. Subclasses say what they are and serve their kind."""

    kind = name = ""
    version = "0.1.0"
    runtimes: tuple[str, ...] = ()
    packages: tuple[str, ...] = ()  # that it cannot do without
    max_message = 16 << 20  # bytes, as other plugins have it
    threads = 10  # that answer calls; each open stream takes one
    config_schema = ""

    def __init__(self, log: logging.Logger) -> None:
        self.log = log
        self.config: dict = {}
        self.stopping = threading.Event()
        self.host = os.getppid()
        self.host_is_gone = False  # without having asked for the end

    def services(self) -> dict[str, dict]:
        """The services of the plugin's kind: their names, with handlers by method."""
        return {}

    def problems(self, config: dict) -> list[tuple[str, str]]:
        """What is wrong with a configuration: fields and messages. The base accepts none."""
        if config:
            return [("", f"{self.name} takes no configuration; remove {', '.join(map(repr, config))}")]
        return []

    def run(self) -> None:
        """Work until stopping is set, in the main thread."""
        while not self.stopping.wait(3600):
            pass

    def host_has_died(self) -> bool:
        """Whether this process has got another parent, which happens a moment after the end of the lifeline."""
        deadline = time.monotonic() + (0.2 if self.host_is_gone else 0)
        while os.getppid() == self.host:
            if time.monotonic() >= deadline:
                return False
            time.sleep(0.01)
        return True

    def end_work(self, grace: float) -> None:
        """End what the plugin runs within so many seconds. It accepts no more work."""

    def stop(self) -> None:
        self.stopping.set()

    # gdask.plugin.v1.Plugin

    def service_names(self) -> list[str]:
        return ["gdask.plugin.v1.Plugin", *self.services()]

    def describe(self, request: bytes, context) -> bytes:
        m = codec.Message().text(1, self.kind).text(2, self.name).text(3, self.version)
        for service in self.service_names():
            m.text(5, service)
        m.text(7, self.config_schema)
        for runtime in self.runtimes:
            m.text(8, runtime)
        return m.encode()

    def validate(self, request: bytes, context) -> bytes:
        m = codec.Message()
        for field, problem in self.read_config(request)[1]:
            m.bytes(2, codec.Message().text(1, field).text(2, problem).encode())
        return m.encode()

    def configure(self, request: bytes, context) -> bytes:
        config, problems = self.read_config(request)
        if problems:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, "; ".join(f"{f}: {p}" if f else p for f, p in problems))
        self.config = config
        for number, value in codec.fields(request):
            if number == 2:
                self.log.setLevel(LEVELS.get(bytes(value).decode(), logging.INFO))
        return b""

    def read_config(self, request: bytes) -> tuple[dict, list[tuple[str, str]]]:
        """The configuration of a request, and what is wrong with it."""
        config: dict = {}
        for number, value in codec.fields(request):
            if number == 1 and len(value):
                try:
                    config = json.loads(bytes(value)) or {}
                except ValueError as e:
                    return {}, [("", f"the configuration is not valid JSON: {e}")]
        if not isinstance(config, dict):
            return {}, [("", "the configuration is not a JSON object")]
        return config, self.problems(config)

    def shutdown(self, request: bytes, context) -> bytes:
        self.end_work(dict(codec.fields(request)).get(1, 0) / 1000)
        self.stopping.set()
        context.add_callback(self.stop)  # after the answer was sent
        return b""

    # What go-plugin asks of every plugin.

    def health(self, request: bytes, context) -> bytes:
        names = [bytes(v).decode() for number, v in codec.fields(request) if number == 1]
        if names and names[0] not in ("", "plugin"):
            context.abort(grpc.StatusCode.NOT_FOUND, f"unknown service {names[0]!r}")
        return codec.Message().integer(1, 1).encode()  # SERVING

    def stdio(self, request: bytes, context):
        """Nothing is ever streamed; the stream stays open as long as the process."""
        while context.is_active() and not self.stopping.wait(1):
            pass
        yield from ()

    def handlers(self) -> list:
        base = {
            "gdask.plugin.v1.Plugin": {
                "Describe": unary(self.describe),
                "Validate": unary(self.validate),
                "Configure": unary(self.configure),
                "Shutdown": unary(self.shutdown),
            },
            "grpc.health.v1.Health": {"Check": unary(self.health)},
            "plugin.GRPCController": {"Shutdown": unary(self.shutdown)},
            "plugin.GRPCStdio": {"StreamStdio": stream(self.stdio)},
        }
        return [grpc.method_handlers_generic_handler(name, methods) for name, methods in (self.services() | base).items()]


def watch_host(plugin: Plugin) -> None:
    """Stop when the host has closed its end of the lifeline, as the end of its process does."""
    if number := os.environ.get("GDASK_LIFELINE"):
        wait_for_end_of_file(int(number))
    else:  # being given to another parent says the same, later
        while not plugin.host_has_died() and not plugin.stopping.wait(1):
            pass
    plugin.host_is_gone = not plugin.stopping.is_set()
    plugin.stop()
    time.sleep(END_TIMEOUT)
    if plugin.host_has_died():
        remove_directories()
    end_process()


def wait_for_end_of_file(fd: int) -> None:
    os.set_inheritable(fd, False)
    while True:
        try:
            if not os.read(fd, 64):
                return
        except InterruptedError:
            continue
        except BlockingIOError:
            select.select([fd], [], [])
        except OSError:
            return


def remove_directories() -> None:
    """Remove what a host that has died has left: the directory of this process and, with its last process, its own."""
    remove_nanny_directory()
    if not (directory := os.environ.get("GDASK_RUN_DIR")):
        return
    shutil.rmtree(directory, ignore_errors=True)
    run = os.path.dirname(directory)
    with contextlib.suppress(OSError):  # other plugins of the host may still be ending
        os.rmdir(run)
        os.unlink(run + ".pid")


def remove_nanny_directory() -> None:
    """Remove the directory that holds the worker's spill files, unless its nanny is alive and has it locked."""
    if os.path.isabs(directory := _NANNY_DIRECTORY):
        with contextlib.suppress(OSError), open(directory + ".lock", "r+b") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            shutil.rmtree(directory)
            os.unlink(lock.name)  # last, so that the next worker retries after a failure


def kill_daemons() -> None:
    """Kill what was started in sessions of its own: it has the same id in its environment, on Linux."""
    own = os.environ.get("GDASK_DESCENDANT_OF")
    if not own or not os.path.isdir("/proc"):
        return
    mark = f"GDASK_DESCENDANT_OF={own}".encode()
    for _ in range(10):  # again, since one may have started another meanwhile
        found = False
        for pid in filter(str.isdecimal, os.listdir("/proc")):
            with contextlib.suppress(OSError), open(f"/proc/{pid}/environ", "rb") as environ:
                if int(pid) != os.getpid() and mark in environ.read().split(b"\0"):
                    os.kill(int(pid), signal.SIGKILL)
                    found = True
        if not found:
            return


def end_process() -> None:
    """End this process and those that it has started, also when a thread still computes."""
    kill_daemons()
    if os.getpgrp() == os.getpid():
        os.killpg(0, signal.SIGKILL)
    os._exit(0)


def socket_path(kind: str) -> str:
    directory = os.environ.get("PLUGIN_UNIX_SOCKET_DIR") or tempfile.mkdtemp(prefix="gdask-")
    path = os.path.join(directory, f"{kind}{os.getpid()}")
    limit = 107 if sys.platform == "linux" else 103
    if len(os.fsencode(path)) > limit:
        sys.exit(f"socket path {path!r} is longer than {limit} bytes; use a shorter directory")
    return path


def stop_on_sigterm(plugin: Plugin) -> None:
    """Stop the plugin on SIGTERM, whichever thread receives it."""
    received: queue.SimpleQueue[None] = queue.SimpleQueue()  # unlike an event's, its methods are safe in a handler
    hints, wakeup = os.pipe()

    def stop() -> None:
        received.get()
        plugin.stop()

    def wake_main_thread() -> None:
        # Only the main thread runs handlers, and it sleeps on if the signal reaches another one. The byte alone proves
        # nothing, since a forked child writes one for its own signals.
        while True:
            if signal.SIGTERM in os.read(hints, 64):
                for _ in range(10):  # a signal is lost on a thread that is just about to sleep
                    if not plugin.stopping.wait(0.1):
                        signal.pthread_kill(threading.main_thread().ident, signal.SIGURG)

    os.set_blocking(wakeup, False)
    signal.set_wakeup_fd(wakeup, warn_on_full_buffer=False)
    os.register_at_fork(after_in_child=lambda: signal.set_wakeup_fd(-1))  # the child may reuse the descriptor's number
    signal.signal(signal.SIGURG, lambda *_: None)
    signal.signal(signal.SIGTERM, lambda *_: received.put(None))
    for target in (stop, wake_main_thread):
        threading.Thread(target=target, daemon=True).start()


def serve(plugin: Plugin, stdout) -> None:
    """Serve until the host asks to stop or is gone. stdout gets the handshake."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(JSONLines())
    logging.basicConfig(handlers=[handler], level=logging.WARNING, force=True)
    plugin.log.setLevel(logging.INFO)

    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the terminal's Ctrl-C is the host's
    stop_on_sigterm(plugin)
    threading.Thread(target=watch_host, args=(plugin,), daemon=True).start()

    pool = concurrent.futures.ThreadPoolExecutor(max_workers=plugin.threads)
    limits = [(f"grpc.max_{way}_message_length", plugin.max_message) for way in ("receive", "send")]
    server = grpc.server(pool, handlers=plugin.handlers(), options=limits)
    path = socket_path(plugin.kind)
    if not server.add_insecure_port("unix:" + path):
        sys.exit(f"cannot listen on {path!r}")
    server.start()
    os.chmod(path, 0o600)
    print(f"1|1|unix|{path}|grpc", file=stdout, flush=True)

    plugin.run()
    server.stop(grace=1).wait(2)
    if os.path.exists(path):
        os.unlink(path)
    if plugin.host_has_died():
        remove_directories()
        end_process()
    os._exit(0)  # a thread that still computes must not hold the process


def main(plugin: Plugin) -> None:
    """Serve a plugin as the process that a gdask host has started, or describe it."""
    if sys.argv[1:] == ["describe"]:
        names = plugin.service_names()
        about = {"kind": plugin.kind, "name": plugin.name, "version": plugin.version, "services": names, "runtimes": plugin.runtimes}
        print(json.dumps(about | ({"config_schema": json.loads(plugin.config_schema)} if plugin.config_schema else {})))
        return
    # Whatever is printed later, by anybody's module, must not meet the
    # handshake: file descriptor 1 becomes standard error.
    saved = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    sys.stdout.reconfigure(line_buffering=True)  # a pipe is otherwise flushed only at exit
    if os.environ.get("GDASK_PLUGIN") != plugin.kind:
        sys.exit(f"This is a gdask {plugin.kind} plugin. It is started by gdask and is not meant to be run directly.")
    for name in plugin.packages:
        if importlib.util.find_spec(name) is None:
            print(f"No module named {name!r}", file=sys.stderr)
            sys.exit(MISSING)
    serve(plugin, saved)
