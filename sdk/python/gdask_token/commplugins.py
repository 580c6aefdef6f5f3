"""A Dask comm backend for the protocols of gdask's comm plugins.

It is in this package because clients and workers both have it, and because its connections need the token.
"""

from __future__ import annotations

import functools
import socket
import ssl
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, NoReturn

from distributed.comm import registry
from distributed.comm.tcp import TCP
from distributed.security import Security
from tornado.iostream import IOStream

from gdask_token import connections, peers
from gdask_token.pluginsocket import Plugin

_TLS_VERSIONS = {ssl.TLSVersion.TLSv1_2: "1.2", ssl.TLSVersion.TLSv1_3: "1.3"}


def use() -> None:
    """Make Dask look for a comm plugin when it does not know a scheme. Its entry points cannot, since they have fixed names."""
    registry.get_backend = _with_plugins(registry.get_backend)
    Security.get_connection_args = _with_certificates(Security.get_connection_args)  # type: ignore[method-assign]


def _with_plugins(original: Callable[[str], Any]) -> Any:
    @functools.wraps(original)
    def get_backend(scheme: str) -> Any:
        try:
            return original(scheme)
        except ValueError as error:
            unknown = str(error)

        try:
            backend: Any = Backend(Plugin(scheme))
        except (OSError, ValueError, RuntimeError) as error:
            if scheme in ("http", "https"):
                raise ValueError(f"{scheme}:// is for web pages, such as the dashboard{connections.ADDRESS_HINT}") from None
            raise ValueError(f"{unknown}: {error}") from None
        return registry.backends.setdefault(scheme, backend)

    return get_backend


def _with_certificates(original: Callable[..., Any]) -> Any:
    """Make the certificates reach the connector. The plugin needs their text, which an SSLContext does not reveal."""

    @functools.wraps(original)
    def get_connection_args(self: Security, role: str) -> Any:
        arguments = original(self, role)
        files = self.get_tls_config_for_role(role)
        if files["ca_file"] or files["cert"]:
            arguments["gdask_certificates"] = (self, role)
        return arguments

    return get_connection_args


class Backend:
    """The methods of Dask's Backend, for one plugin."""

    def __init__(self, plugin: Plugin) -> None:
        self.gdask_plugin = plugin
        self.info = plugin.request("info")["info"]
        self._host_of = functools.lru_cache(4096)(lambda location: plugin.request("host", location).get("address", ""))

    def get_connector(self) -> _Connector:
        return _ProvingConnector(self.gdask_plugin, self.info)

    def get_listener(self, *_: Any, **__: Any) -> NoReturn:
        raise ValueError(
            f"Dask's workers and servers cannot listen with comm plugin {self.gdask_plugin.scheme}; "
            "use another worker class, such as python, or the protocol tcp or tls")

    get_local_address_for = get_listener

    def get_address_host(self, location: str) -> str:
        with suppress(OSError, ValueError):  # Dask expects a host for every address
            if not self.info.get("own_addresses"):
                return self.get_address_host_port(location)[0]
            if location:
                return str(self._host_of(location))
        return location

    def get_address_host_port(self, location: str) -> tuple[str, int]:
        if self.info.get("own_addresses"):
            raise NotImplementedError
        host, port = registry.backends["tcp"].get_address_host_port(location)
        return host, port

    def resolve_address(self, location: str) -> str:
        """Return the address unchanged. Dask resolves both ends of every connection, but a name may have a meaning only to the plugin."""
        return location


class _Connector:
    def __init__(self, plugin: Plugin, info: dict[str, Any]) -> None:
        self.plugin = plugin
        self.info = info

    async def connect(self, address: str, deserialize: bool = True, **options: Any) -> Any:
        prefix = f"{self.plugin.scheme}://"
        if options.get("require_encryption") and not self.info.get("encrypted"):
            raise RuntimeError(f"protocol {self.plugin.scheme} is not encrypted, but the security settings require encryption; use tls")

        description, descriptor = await self.plugin.dial({"address": address, **_security(options)})
        connection = _Socket(fileno=descriptor)
        local = "" if self.info.get("own_addresses") else description["local"]  # the plugin may not accept it as an address
        comm: Any = TCP(IOStream(connection, max_buffer_size=sys.maxsize), prefix + local, prefix + address, deserialize)

        comm.server_user = functools.partial(peers.user_of_plugin_connection, connection, description)
        comm.trusts_server = description.get("peer_authenticated") or self.plugin.allows_unauthenticated()
        self.plugin.comms.add(comm)
        return comm


class _ProvingConnector(connections.ProvingConnector, _Connector):
    """A connector that authenticates its connections."""


class _Socket(socket.socket):
    """A plugin's connection, which may be a Unix socket. Dask would log an error for each TCP option that it sets on one."""

    def setsockopt(self, *arguments: Any) -> None:
        if self.family != socket.AF_UNIX:
            super().setsockopt(*arguments)


def _security(options: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of a request that hold the certificates and headers in Dask's connection arguments."""
    headers = (options.get("extra_conn_args") or {}).get("headers")
    if "gdask_certificates" not in options:
        if options.get("ssl_context"):  # the plugin would connect without verifying the server
            raise TypeError("a comm plugin cannot use an SSLContext; pass a distributed.Security that was used only after importing gdask")
        return {"role": "client", "security": {"headers": headers}} if headers else {}

    security, role = options["gdask_certificates"]
    files = security.get_tls_config_for_role(role)
    return {"role": role, "security": {
        "ca_file": _text(files["ca_file"]), role: {"cert": _text(files["cert"]), "key": _text(files["key"])},
        "ciphers": files["ciphers"], "headers": headers, "require_encryption": bool(security.require_encryption),
        "min_version": _TLS_VERSIONS.get(security.tls_min_version), "max_version": _TLS_VERSIONS.get(security.tls_max_version),
    }}


def _text(source: str | None) -> str | None:
    """Return the PEM text of a certificate or key. A file is read for each connection, since it may have been renewed."""
    return source if not source or "\n" in source else Path(source).read_text(encoding="utf-8")
