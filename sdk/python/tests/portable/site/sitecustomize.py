"""Make Python on Linux look like Python on macOS to gdask. Every process with this directory in PYTHONPATH imports it.

Names that macOS lacks are removed for all modules. /proc, /sys, glibc and sys.platform are hidden only
from gdask's packages and unit tests, because libraries such as psutil and NumPy are built for Linux.
"""

import errno
import fcntl
import mmap
import os
import re
import select
import socket
import sys

LINUX_ONLY = {
    os: "memfd.*|MFD_.*|eventfd.*|pidfd.*|pipe2|O_(TMPFILE|PATH|DIRECT)|posix_fa.*|fdatasync|splice|copy_file_range|sched_.etaffinity",
    select: "epoll|EPOLL.*|POLLRDHUP",
    socket: "SO_PEERCRED|SO_PASSCRED|SCM_CREDENTIALS|MSG_CMSG_CLOEXEC|MSG_MORE|TCP_(USER_TIMEOUT|KEEPIDLE|QUICKACK|CORK)|AF_NETLINK",
    fcntl: "F_.*SEAL.*|F_[GS]ETPIPE_SZ",
    mmap: "MAP_POPULATE|MADV_(NO)?HUGEPAGE|MADV_DONTFORK|MADV_REMOVE",
}
GLIBC_ONLY = {"malloc_trim", "mallopt", "mallinfo2", "memfd_create", "prctl", "gnu_get_libc_version"}
SOCKET_BUFFER = 8192

for module, pattern in LINUX_ONLY.items():
    for name in filter(re.compile(pattern).fullmatch, dir(module)):
        delattr(module, name)
os.process_cpu_count = os.cpu_count  # Linux's calls sched_getaffinity
if selectors := sys.modules.get("selectors"):  # socket has imported it while epoll was there
    selectors.DefaultSelector = selectors.PollSelector


def called_by_gdask():
    """Return whether the closest caller outside of this file and the standard library is in gdask's packages or unit tests."""
    frame = sys._getframe()
    while frame and ((package := frame.f_globals.get("__name__", "").partition(".")[0]) == __name__ or package in sys.stdlib_module_names):
        frame = frame.f_back
    return bool(frame) and (package.startswith("gdask") or "/tests/unit/" in frame.f_code.co_filename)


def check_path(path):
    if isinstance(path, (str, os.PathLike)) and re.match("/(proc|sys)(/|$)", str(path)) and called_by_gdask():
        raise FileNotFoundError(errno.ENOENT, "hidden, as on macOS", path)


def audit(event, arguments):
    if event in ("open", "os.listdir", "os.scandir"):
        check_path(arguments[0])
    elif event == "ctypes.dlsym" and arguments[1] in GLIBC_ONLY and called_by_gdask():
        raise AttributeError(arguments[1])
    elif event in ("socket.bind", "socket.connect") and arguments[0].family == socket.AF_UNIX:
        path = os.fsencode(arguments[1])
        if path[:1] in (b"", b"\0") or len(path) > 103:
            raise OSError(errno.EINVAL, "macOS has no abstract sockets and allows paths of 103 bytes", arguments[1])


def checking_path(function):
    def call(path, *arguments, **options):
        check_path(path)
        return function(path, *arguments, **options)

    for supported in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
        if function in supported:
            supported.add(call)
    return call


class Platform(str):
    __hash__ = str.__hash__

    def seen(self):
        return "unix" if called_by_gdask() else "linux"  # not "darwin", which would select its system calls

    def __eq__(self, other):
        return self.seen() == other

    def __ne__(self, other):
        return self.seen() != other

    def startswith(self, *arguments):
        return self.seen().startswith(*arguments)

    def __reduce__(self):
        return str, ("linux",)


def init_with_small_buffers(self, *arguments, init=socket.socket.__init__, **options):
    init(self, *arguments, **options)
    if self.family == socket.AF_UNIX and called_by_gdask():
        for option in (socket.SO_SNDBUF, socket.SO_RCVBUF):
            self.setsockopt(socket.SOL_SOCKET, option, SOCKET_BUFFER)


sys.addaudithook(audit)
os.stat, os.readlink = checking_path(os.stat), checking_path(os.readlink)  # these have no audit events
socket.socket.__init__ = init_with_small_buffers
sys.platform = Platform(sys.platform)
