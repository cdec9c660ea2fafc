"""Addresses of peers in the form `host:port`: parse, complete and format them, and find this replica's own."""

import ipaddress
import socket
from typing import Final

_FAMILIES_OF_WILDCARDS: Final = {
    None: socket.AF_UNSPEC,
    "0.0.0.0": socket.AF_INET,
    "::": socket.AF_INET6,
}


def parse_address(text: str) -> tuple[str, int]:
    """Return the host and the port of `host:port` or `[IPv6 address]:port`.

    Raises:
        ValueError: the text has another form.
    """
    host, colon, port = text.rpartition(":")
    bracketed = host.startswith("[") and host.endswith("]")
    if bracketed:
        host = host[1:-1]
    if not colon or not host or (":" in host and not bracketed) or not (port.isascii() and port.isdigit()):
        raise ValueError("must be host:port, an IPv6 address in brackets")
    if not 0 < int(port) <= 65535:
        raise ValueError("the port must be from 1 to 65535")
    return host, int(port)


def complete_address(text: str, *, port: int) -> str:
    """Return `text` in the form `host:port`, with `port` added if the text is only a host.

    Kubernetes gives a pod its own IP address without a port, and IPv6 addresses without brackets.

    Raises:
        ValueError: the text is neither a host nor `host:port`.
    """
    if text.count(":") > 1 and not text.startswith("["):
        return format_address(str(ipaddress.IPv6Address(text)), port)
    complete = text if ":" in text.rpartition("]")[2] else f"{text}:{port}"
    parse_address(complete)
    return complete


def format_address(host: str, port: int) -> str:
    """Return `host:port`, with brackets around an IPv6 address. The inverse of `parse_address`."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def is_wildcard(host: str | None) -> bool:
    """Return whether a server that listens at `host` listens at all addresses."""
    return host in _FAMILIES_OF_WILDCARDS


def own_address(host: str | None, port: int) -> str:
    """Return the address by which other machines reach a server that listens at `host` and `port`.

    For a wildcard, the machine's host name is resolved, as it works in a pod. If the name does not resolve, the result
    is the loopback address.
    """
    if host is None or is_wildcard(host):
        family = _FAMILIES_OF_WILDCARDS[host]
        try:
            host = str(socket.getaddrinfo(socket.gethostname(), None, family, socket.SOCK_STREAM)[0][4][0])
        except OSError:
            host = "::1" if family == socket.AF_INET6 else "127.0.0.1"
    return format_address(host, port)
