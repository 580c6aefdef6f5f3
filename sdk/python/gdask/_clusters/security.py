"""Automatic TLS certificates for clusters that are reachable from other machines."""

from __future__ import annotations

import copy
import ipaddress
import json
import ssl
import subprocess
from typing import Any

from distributed.comm.addressing import parse_host_port
from distributed.security import Security
from distributed.utils import ensure_ip, get_ip_interface

from gdask import command

_ROLES = ("client", "scheduler", "worker")


def for_cluster(
    security: Security | bool | None = None, host: str | None = None, interface: str | None = None, protocol: str | None = None
) -> Security:
    """Return the TLS configuration for a new cluster, given the cluster manager's arguments.

    If `security` is not set, a cluster that is only reachable locally needs no certificates. Any
    other cluster uses the certificates in Dask's configuration, or newly generated ones, unless its
    address or `protocol` selects a protocol other than `tls`. `security=True` always generates new
    certificates.
    """
    if isinstance(security, Security):
        return security
    if security is True:
        return temporary()
    if security:
        raise TypeError(f"security must be True or a distributed.Security object, got {security!r}")

    configured = Security()
    if host and "://" in host:
        scheme, host = host.split("://", 1)
        protocol = protocol or scheme

    if protocol and protocol.removesuffix("://") != "tls":
        return configured
    if not protocol and not configured.require_encryption and not _is_reachable(host, interface):
        return configured
    if not all(configured.get_tls_config_for_role(role)["cert"] for role in _ROLES):
        return temporary()

    configured = copy.copy(configured)
    configured.require_encryption = True  # makes cluster managers choose the tls protocol
    return configured


def temporary() -> Security:
    """Generate in-memory certificates for a cluster's scheduler, workers and clients."""
    printed = subprocess.run([command.find(), "certificates"], stdout=subprocess.PIPE, check=True).stdout
    return from_command(json.loads(printed))


def from_command(printed: dict[str, Any]) -> Security:
    """Return the certificates that the command has printed as JSON."""
    files = {f"tls_{role}_{part}": value for role in _ROLES for part, value in printed.get(role, {}).items()}
    return Security(require_encryption=True, tls_ca_file=printed.get("ca_file"), **files)


def scheduler_environment(security: Any) -> dict[str, str]:
    """Return environment variables that pass a Security object's certificates to `gdask scheduler`.

    Other users on the machine can read a command's arguments, but not its environment.
    """
    values = {"CA_FILE": security.tls_ca_file, "CIPHERS": security.tls_ciphers}
    for role in _ROLES:
        of_role = security.get_tls_config_for_role(role)
        values.update({f"{role.upper()}__CERT": of_role["cert"], f"{role.upper()}__KEY": of_role["key"]})

    if security.tls_ca_file:
        versions = {ssl.TLSVersion.TLSv1_2: "1.2", ssl.TLSVersion.TLSv1_3: "1.3"}
        values["MAX_VERSION"] = versions.get(security.tls_max_version)
        if security.tls_min_version == ssl.TLSVersion.TLSv1_3:  # Dask's default of 1.2 must not override gdask's configuration
            values["MIN_VERSION"] = "1.3"

    variables = {f"GDASK_DISTRIBUTED__COMM__TLS__{name}": value for name, value in values.items() if value}
    if security.tls_ca_file:
        variables["GDASK_SECURITY"] = "false"  # these certificates replace those that the key would generate
    if security.require_encryption:
        variables["GDASK_DISTRIBUTED__COMM__REQUIRE_ENCRYPTION"] = "true"
    return variables


def _is_reachable(host: str | None, interface: str | None) -> bool:
    """Return whether other machines can connect to a server on this host or interface."""
    if interface:
        host = get_ip_interface(interface)
    elif host is None:  # local cluster managers default to loopback
        return False

    if host.count(":") < 2 or host.startswith("["):  # otherwise it is a bare IPv6 address
        host, _ = parse_host_port(host, 0)
    try:
        return not host or not ipaddress.ip_address(ensure_ip(host)).is_loopback
    except (OSError, ValueError):  # the name does not resolve
        return True
