"""Turns a `client.properties` into a `Login`."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from sharedlogkv.inputs.addresses import parse_brokers
from sharedlogkv.inputs.files import Content, UnusableFile
from sharedlogkv.kafka.login import Login
from sharedlogkv.kafka.properties.leftovers import asks_for_security, check_leftover, name_leftover
from sharedlogkv.kafka.properties.sasl import parse_sasl
from sharedlogkv.kafka.properties.settings import BadSetting, Settings, value_of
from sharedlogkv.kafka.properties.syntax import parse_settings
from sharedlogkv.kafka.properties.tls import parse_tls

LIMIT_BYTES: Final = 1 << 20
"""The size limit of a Secret."""

_PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_SHOWN_PROBLEMS: Final = 10


@dataclass(frozen=True, slots=True)
class ClientProperties:
    """The meaning of a file.

    Attributes:
        login: the security of connections. A login of AWS or Google needs the caller's identity.
        bootstrap_servers: the brokers, separated by commas; None if the file names none.
        client_id: None if the file has none.
        ignored: the names of the settings that have no effect, and do no harm.
        files: the paths of the files that the login needs, as the file spells them.
    """

    login: Login
    bootstrap_servers: str | None
    client_id: str | None
    ignored: tuple[str, ...]
    files: tuple[str, ...]


def parse_client_properties(content: Content, read: Callable[[str], Content]) -> ClientProperties:
    """Return the meaning of a file. This blocks while a new key store is decrypted.

    `read` returns the file at a path that the content names, or raises `UnusableFile`. Nothing else is read.

    Raises:
        UnusableFile: the file can't be honoured. The text names each problem with its setting and line.
    """
    if len(content.data) > LIMIT_BYTES:
        raise UnusableFile(f"{content.name} is larger than {LIMIT_BYTES >> 20} MiB")
    settings = Settings(content.parse(parse_settings), read)
    servers, login = None, Login()
    with settings.collect():
        servers = _parse_servers(settings)
    with settings.collect():
        login = _parse_login(settings)
    if problems := settings.problems:
        more = [f"and {len(problems) - _SHOWN_PROBLEMS} more"] * (len(problems) > _SHOWN_PROBLEMS)
        raise UnusableFile("\n".join(f"{content.name}, {each}" for each in [*problems[:_SHOWN_PROBLEMS], *more]))
    client_id = _parse_client_id(settings)
    return ClientProperties(login, servers, client_id, tuple(map(name_leftover, settings.unused)), settings.paths)


def _parse_servers(settings: Settings) -> str | None:
    if (servers := settings.take("bootstrap.servers", "metadata.broker.list")) is None:
        return None
    try:
        brokers = parse_brokers(servers.value)
    except ValueError:
        brokers = []
    if not brokers or not all(re.fullmatch(r"[\w.:-]+", broker.host) for broker in brokers):
        raise BadSetting(servers, "must have the form host:port,host:port (an IPv6 host is in brackets)")
    return ",".join(f"{broker.protocol}://{broker}" if broker.protocol else str(broker) for broker in brokers)


def _parse_client_id(settings: Settings) -> str | None:
    """Return the client id. An id that a store can't use is ignored, because it is no part of the login."""
    client_id = settings.peek("client.id")
    is_usable = client_id is not None and re.fullmatch(r"[!-#%-;=?-z|~]{1,255}", client_id.value)  # no $<>{}
    return value_of(settings.take("client.id")) if is_usable else None


def _parse_login(settings: Settings) -> Login:
    protocol = settings.take("security.protocol")
    if protocol is None and (sign := next(filter(asks_for_security, settings.unused), None)):
        settings.report(BadSetting(sign, "has no effect without a setting of the exact name security.protocol"))
    name = protocol.value.upper() if protocol else "PLAINTEXT"
    if protocol and name not in _PROTOCOLS:
        raise BadSetting(protocol, f"must be one of {', '.join(_PROTOCOLS)}")
    has_tls, has_sasl = name.endswith("SSL"), name.startswith("SASL")
    tls, sasl = parse_tls(settings) if has_tls else None, None
    if protocol and has_sasl:
        with settings.collect():
            sasl = parse_sasl(settings, protocol)
    for setting in settings.unused:
        with settings.collect():
            check_leftover(setting, has_tls=has_tls, has_sasl=has_sasl)
    return Login(tls, sasl)
