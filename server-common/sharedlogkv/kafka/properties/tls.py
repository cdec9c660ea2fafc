"""The settings of TLS: the authorities to trust, and the client's certificate."""

import ssl
from typing import Final

from sharedlogkv.inputs.files import Content, load_key_pair
from sharedlogkv.inputs.saved import parse_certificates
from sharedlogkv.kafka.login import Tls
from sharedlogkv.kafka.properties.key_stores import read_authorities, read_key, read_key_pair
from sharedlogkv.kafka.properties.settings import BadSetting, Setting, Settings, blame, value_of

_SYSTEM_AUTHORITIES: Final = ("probe", "/etc/ssl/certs", "/etc/pki/tls/certs")
"""Values of librdkafka's `ssl.ca.location` that mean the authorities of the system."""


def parse_tls(settings: Settings) -> Tls:
    """Return the TLS of connections to the brokers. Problems are reported to `settings`."""
    ca = certificate = key = None
    with settings.collect():
        ca = parse_trust_store(settings, "ssl.") or parse_ca(settings, "ssl.")
    with settings.collect():
        certificate, key = _parse_key_pair(settings)
    return Tls(ca, certificate, key)


def parse_trust_store(settings: Settings, prefix: str, *, is_option: bool = False) -> str | None:
    """Return the authorities of Java's settings `<prefix>truststore.*`, or None without them."""
    names = f"{prefix}truststore.location", f"{prefix}truststore.certificates"
    if (store := settings.take(*names, is_option=is_option)) is None:
        return None
    settings.take(f"{prefix}truststore.type", is_option=is_option)
    password = value_of(settings.take(f"{prefix}truststore.password", is_option=is_option))
    with blame(store):
        return read_authorities(read_content(settings, store), password)


def parse_ca(settings: Settings, prefix: str) -> str | None:
    """Return the authorities of librdkafka's settings `<prefix>ca.*`, or None for the system's authorities."""
    ca = settings.take(f"{prefix}ca.location", f"{prefix}ca.pem")
    if ca is None or ca.value.rstrip("/") in _SYSTEM_AUTHORITIES:
        return None
    with blame(ca):
        return read_authorities(read_content(settings, ca), None)


def read_content(settings: Settings, setting: Setting) -> Content:
    """Return the file that a setting names, or else the setting's own value."""
    if setting.name.endswith((".location", ".file")):
        return settings.read_file(setting)
    return Content("its value", setting.value.encode())


def _parse_key_pair(settings: Settings) -> tuple[str, str] | tuple[None, None]:
    chain = settings.take("ssl.keystore.certificate.chain", "ssl.certificate.location", "ssl.certificate.pem")
    key = settings.take("ssl.keystore.key", "ssl.key.location", "ssl.key.pem")
    store = settings.take("ssl.keystore.location")
    if (first := store or key or chain) is None:
        return None, None
    settings.take("ssl.keystore.type")
    key_password = value_of(settings.take("ssl.key.password"))
    if store and (other := key or chain):
        raise BadSetting(other, "and ssl.keystore.location both give a client certificate; remove one of them")
    if store:
        store_password = value_of(settings.take("ssl.keystore.password"))
        with blame(store):
            pair = read_key_pair(settings.read_file(store), store_password=store_password, key_password=key_password)
    elif chain and key:
        with blame(chain):
            certificates = read_content(settings, chain).parse(parse_certificates)
        with blame(key):
            pair = certificates, read_key(read_content(settings, key), key_password)
    else:
        raise BadSetting(first, f"is of no use without the client's {'certificate' if key else 'private key'}")
    with blame(first):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        load_key_pair(context, Content((chain or first).name, pair[0].encode()), Content(first.name, pair[1].encode()))
    return pair
