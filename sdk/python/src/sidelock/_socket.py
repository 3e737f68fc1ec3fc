"""The Sidelock-Socket header, from which a sidecar can tell that no proxy is in between.

The sidecar describes its own end of the connection in the same way. Only if the descriptions are
equal does it release the locks when the connection is closed. Without the header, they expire.
"""

from __future__ import annotations

import ipaddress
import os
import socket


def describe_socket_file(path: str) -> str | None:
    """Returns the header for a connection to the Unix socket that is at path now."""
    try:
        status = os.stat(path)
    except OSError:
        return None
    return _join("unix", _boot_id(), str(status.st_dev), str(status.st_ino))


def describe_tcp_socket(sock: socket.socket) -> str | None:
    """Returns the header for a connected TCP socket, or None unless both ends are on loopback."""
    try:
        client = _format_loopback(*sock.getsockname()[:2])
        server = _format_loopback(*sock.getpeername()[:2])
    except (OSError, ValueError):
        return None
    return _join("tcp", client, server, _boot_id(), _network_namespace()) if client and server else None


def _format_loopback(host: str, port: int) -> str | None:
    """Formats an address as Go does, or returns None if it is not a loopback address."""
    ip = ipaddress.ip_address(host)
    if isinstance(ip, ipaddress.IPv6Address) and ip.ipv4_mapped:
        ip = ip.ipv4_mapped
    if not ip.is_loopback:
        return None
    return f"{ip}:{port}" if ip.version == 4 else f"[::1]:{port}"


def _boot_id() -> str:
    try:
        with open("/proc/sys/kernel/random/boot_id", "rb") as file:
            return file.read().decode().strip()
    except OSError:  # only Linux has it
        return ""


def _network_namespace() -> str:
    try:
        return os.readlink("/proc/self/ns/net")
    except OSError:  # only Linux has it
        return ""


def _join(*fields: str) -> str:
    return " ".join(filter(None, fields))
