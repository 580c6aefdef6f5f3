"""Tests for a Python worker's local directory."""

import errno
import fcntl
import os

from gdask_worker.directory import LocalDirectory


def test_local_directory_without_locks(tmp_path, monkeypatch):
    def unsupported(*_):
        raise OSError(errno.ENOSYS, "no locks")

    monkeypatch.setattr(fcntl, "flock", unsupported)

    directory = LocalDirectory(str(tmp_path))
    assert os.listdir(tmp_path) == [os.path.basename(directory.path)]

    directory.remove()
    assert not os.listdir(tmp_path)
