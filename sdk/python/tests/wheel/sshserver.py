"""An SSH server for tests that runs as the current user."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from conftest import reserve_port, until

SERVER = "/usr/sbin/sshd"  # sshd must be started by its absolute path

CONFIGURATION = """
ListenAddress 127.0.0.1:{port}
HostKey {folder}/host
PidFile none
AuthorizedKeysFile {folder}/key.pub
StrictModes no
PasswordAuthentication no
KbdInteractiveAuthentication no
UsePAM no
MaxStartups 100
SetEnv {variables}
"""


@contextlib.contextmanager
def start(folder: Path) -> Iterator[dict[str, Any]]:
    """Run the server on the loopback interface and yield the asyncssh options for logging in."""
    if not os.path.exists(SERVER):
        (pytest.fail if os.environ.get("CI") else pytest.skip)(f"this test requires {SERVER}; install openssh-server")
    if os.getuid() == 0:
        os.makedirs("/run/sshd", exist_ok=True)
    for name in ("host", "key"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / name], check=True)
    port = reserve_port()
    variables = " ".join(f"{name}={os.environ[name]}" for name in ("PATH", "PYTHONPATH", "GDASK_BIN") if name in os.environ)
    text = CONFIGURATION.format(port=port, folder=folder, variables=variables)
    (folder / "server.conf").write_text(text)
    (folder / "known_hosts").write_text(f"[127.0.0.1]:{port} {(folder / 'host.pub').read_text()}")
    server = subprocess.Popen([SERVER, "-D", "-e", "-f", folder / "server.conf"], stderr=subprocess.DEVNULL)
    try:
        until(lambda: answers(port), what="the SSH server to start")
        yield {"port": port, "client_keys": [str(folder / "key")], "known_hosts": str(folder / "known_hosts")}
    finally:
        server.terminate()
        server.wait()


def answers(port: int) -> bool:
    with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
        return True
    return False
