"""The request to start a worker, and what Dask calls its options."""

from __future__ import annotations

import json
import os
import ssl
import struct
from dataclasses import dataclass, field
from typing import Any

from gdask_plugin import codec

NUMBERED = "GDASK_PYTHON_WORKER_NUMBERED"  # set by the cluster managers of the Python package, whose workers have numbers as their names
TLS_VERSIONS = {"1.2": ssl.TLSVersion.TLSv1_2, "1.3": ssl.TLSVersion.TLSv1_3}


@dataclass
class StartRequest:
    """gdask.worker.v1.StartRequest."""

    scheduler: str = ""
    name: str = ""
    nthreads: int = 1
    memory_limit: int = 0
    resources: dict[str, float] = field(default_factory=dict)
    local_directory: str = ""
    listen_address: str = ""
    contact_address: str = ""
    dashboard_address: str = ""
    death_timeout: float | None = None  # seconds
    nanny: str = ""
    memory: dict[str, Any] = field(default_factory=dict)  # keys below distributed.worker.memory
    options: dict[str, Any] = field(default_factory=dict)  # those without a field

    @staticmethod
    def read(message: bytes) -> StartRequest:
        r = StartRequest()
        texts = {1: "scheduler", 2: "name", 6: "local_directory", 7: "listen_address", 8: "contact_address",
                 9: "dashboard_address", 11: "nanny"}  # fmt: skip
        for number, value in codec.fields(message):
            if number in texts:
                setattr(r, texts[number], bytes(value).decode())
            elif number == 3:
                r.nthreads = max(1, value)
            elif number == 4:
                r.memory_limit = value
            elif number == 5:
                entry = dict(codec.fields(value))
                r.resources[bytes(entry.get(1, b"")).decode()] = double(entry.get(2))
            elif number == 10:
                r.death_timeout = value / 1000 or None
            elif number == 12:
                r.memory = memory_config(value)
            elif number == 13 and len(value):
                r.options = json.loads(bytes(value))
        return r

    def config(self) -> dict[str, Any]:
        """The keys of Dask's configuration that the request sets."""
        config = {f"distributed.worker.memory.{key}": value for key, value in self.memory.items()}
        tuning = self.options.get("tuning", {})
        for name, key in {
            "log_length": "distributed.admin.log-length",
            "story_length": "distributed.admin.low-level-log-length",
            "incoming": "distributed.worker.connections.incoming",
            "outgoing": "distributed.worker.connections.outgoing",
            "message_bytes": "distributed.worker.transfer.message-bytes-limit",
        }.items():
            if name in tuning:
                config[key] = max(0, tuning[name])  # a negative number is none
        for name, key in {"peer_timeout": "tcp", "connect_timeout": "connect"}.items():
            if name in tuning:
                config[f"distributed.comm.timeouts.{key}"] = tuning[name] / 1e9
        if handlers := self.options.get("blocked_handlers"):
            config["distributed.worker.blocked-handlers"] = handlers
        return config

    def arguments(self) -> dict[str, Any]:
        """The arguments of distributed.Worker."""
        protocol, _, listen = self.listen_address.rpartition("://")
        protocol = protocol or self.scheduler.partition("://")[0]
        host, _, port = listen.rpartition(":")
        if not host:
            host = local_address(self.scheduler)
        preload = self.options.get("preload", {})
        return {
            "name": int(self.name) if os.environ.get(NUMBERED) and self.name.isdecimal() else self.name or None,
            "nthreads": self.nthreads,
            "memory_limit": self.memory_limit,
            "resources": self.resources,
            "protocol": protocol,
            "host": host.strip("[]"),
            "port": int(port or 0),
            "contact_address": self.contact_address or None,
            "dashboard": bool(self.dashboard_address),
            "dashboard_address": self.dashboard_address or f"{host}:0",
            "death_timeout": self.death_timeout,
            "nanny": self.nanny or None,
            "security": self.security(),
            "preload": preload.get("names"),
            "preload_argv": preload.get("args"),
        }

    def security(self):
        """The certificates of the worker; None without any."""
        from distributed import Security

        s = self.options.get("security", {})
        own = s.get("worker", {})
        values = {
            "tls_ca_file": s.get("ca_file"),
            "tls_ciphers": s.get("ciphers"),
            "tls_min_version": TLS_VERSIONS.get(s.get("min_version")),
            "tls_max_version": TLS_VERSIONS.get(s.get("max_version")),
            "tls_worker_cert": own.get("cert"),
            "tls_worker_key": own.get("key"),
            "require_encryption": s.get("require_encryption"),
        }
        values = {name: value for name, value in values.items() if value}
        return Security(**values) if values else None

    def token(self) -> str | None:
        """The token of the cluster. Without one, that of this user counts."""
        s = self.options.get("security", {})
        if path := s.get("token_file"):
            with open(path, encoding="utf-8") as f:
                return f.read().strip()
        return s.get("token")


FRACTIONS = {1: "target", 2: "spill", 3: "pause", 4: "transfer"}


def local_address(scheduler: str) -> str:
    """The address of this machine by which the scheduler reaches it; loopback if the scheduler is here."""
    from distributed.comm import get_address_host
    from distributed.utils import get_ip

    host = get_address_host(scheduler)
    return "127.0.0.1" if host.startswith("127.") or host == "localhost" else get_ip(host)


def double(value) -> float:
    return struct.unpack("<d", value)[0] if value else 0.0


def memory_config(message: bytes) -> dict[str, Any]:
    """The message Memory as keys of Dask; a fraction of 0 switches one off."""
    m = dict(codec.fields(message))
    config: dict[str, Any] = {name: double(m.get(number)) or False for number, name in FRACTIONS.items()}
    config["max-spill"] = m.get(5) or False
    if 6 in m:
        config["spill-compression"] = {"none": None}.get(name := bytes(m[6]).decode(), name)
    config["monitor-interval"] = f"{m.get(7) or 100} ms"
    return config
