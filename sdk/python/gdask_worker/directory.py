"""The local directory of a worker."""

from __future__ import annotations

import fcntl
import os
import random
import shutil
import string
import tempfile
from contextlib import suppress


class LocalDirectory:
    """A private directory that is removed with the worker.

    Beside it is a file that this process has locked. When the process is killed, the next worker of
    gdask removes the directories whose files nobody has locked any more.
    """

    def __init__(self, parent: str) -> None:
        parent = parent or os.path.join(tempfile.gettempdir(), f"gdask-{os.getuid()}")
        os.makedirs(parent, 0o700, exist_ok=True)
        for _ in range(100):
            name = "worker-" + "".join(random.choices(string.ascii_lowercase + string.digits, k=6))
            self.path = os.path.join(parent, name)
            if self.lock():
                break
        else:
            raise OSError(f"no unused directory name found in {parent}")
        os.mkdir(self.path, 0o700)
        self.held = os.open(self.path, os.O_RDONLY)
        with suppress(OSError):  # some network file systems cannot lock directories
            fcntl.flock(self.held, fcntl.LOCK_SH | fcntl.LOCK_NB)  # keeps systemd-tmpfiles from removing old files

    def lock(self) -> bool:
        """Make and lock the file; False when another worker has the name, or has just removed the file."""
        try:
            self.file = os.open(self.path + ".lock", os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o600)
        except FileExistsError:
            return False
        try:
            fcntl.flock(self.file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(self.file)
            return False
        except OSError:
            # The file system has no locks. Hosts that have them would take an unlocked file for abandoned.
            with suppress(FileNotFoundError):
                os.unlink(self.path + ".lock")
            return True
        return os.fstat(self.file).st_nlink > 0

    def remove(self) -> None:
        shutil.rmtree(self.path, ignore_errors=True)
        with suppress(FileNotFoundError):
            os.unlink(self.path + ".lock")
        os.close(self.file)
        os.close(self.held)
