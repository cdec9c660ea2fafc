"""Addresses as people type them: the URL of a store, lists of Kafka brokers, and the origin of a web page."""

import ipaddress
import re
from typing import Final, NamedTuple
from urllib.parse import urlsplit

KAFKA_PORT: Final = 9092

_BROKER: Final = re.compile(
    r"(?:(?P<protocol>(?:SASL_)?(?:PLAINTEXT|SSL))://)?"
    r"(?P<host>\[[0-9a-f:.]+\]|[^\[\]:/,\s]+)(?::(?P<port>[0-9]{1,5}))?",
    re.ASCII | re.IGNORECASE,
)
_ORIGIN: Final = re.compile(r"(?P<scheme>[a-z][a-z0-9+.-]*)://(?P<authority>[^/?#@*\s]+)/?")
_DEFAULT_PORTS: Final = {"http": ":80", "https": ":443"}


class Broker(NamedTuple):
    """An item of a list of brokers.

    Attributes:
        host: a name or an IP address, without brackets.
        port: the port.
        protocol: the prefix of an address such as `SASL_SSL://kafka:9093`; empty without a prefix.
    """

    host: str
    port: int
    protocol: str = ""

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def split_list(text: str) -> list[str]:
    """Return the items of a list that is separated by commas or spaces."""
    return text.replace(",", " ").split()


def split_urls(text: str) -> list[str]:
    """Return the items of a list of URLs. A comma or a space within the path of a single URL stays."""
    return [text] if re.fullmatch(r"\w+://[^,/\s]+/[^,:\s][^:]*", text) else split_list(text)


def parse_brokers(text: str) -> list[Broker]:
    """Return the brokers of a list such as `a:9092, b`. The default port is 9092."""
    brokers = [_parse_broker(item) for item in split_list(text)]
    if not brokers:
        raise ValueError("names no broker")
    return brokers


def _parse_broker(text: str) -> Broker:
    match = _BROKER.fullmatch(text)
    port = int(match["port"] or KAFKA_PORT) if match else 0
    # A number is no host: in `kafka 9092`, the colon is missing.
    if match is None or not 0 < port < 65_536 or text.isdecimal():
        raise ValueError(f"has the broker {text!r}, which is not of the form host:port (an IPv6 host is in brackets)")
    return Broker(match["host"].strip("[]"), port, (match["protocol"] or "").upper())


def add_scheme(address: str, scheme: str) -> str:
    """Return the address as a URL, with `scheme` unless it has a scheme already."""
    return address if "://" in address else f"{scheme}://{address}"


def complete_store_url(text: str, *, has_tls_files: bool, has_token: bool) -> str:
    """Return the URL of a store. An address without a scheme gets `http`, or `https` if the settings call for TLS.

    A token calls for TLS unless the store is on this machine. So a guess never sends a token unencrypted.
    """
    address = re.sub(r"^:?([0-9]+)(?=/|$)", r"127.0.0.1:\1", text.strip())  # a port alone is on this machine
    needs_tls = has_tls_files or (has_token and not is_loopback(urlsplit(add_scheme(address, "http")).hostname or ""))
    return add_scheme(address, "https" if needs_tls else "http")


def is_loopback(host: str) -> bool:
    """Return whether a name or an IP address stands for this machine."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def parse_origin(text: str) -> str:
    """Return an origin as browsers send it: in lower case, without a default port or a slash (RFC 6454, 6.2)."""
    match = _ORIGIN.fullmatch(text.strip().lower())
    if match is None:
        raise ValueError("must be an origin without a path or a wildcard, such as https://app.example")
    return f"{match['scheme']}://{match['authority'].removesuffix(_DEFAULT_PORTS.get(match['scheme'], ''))}"
