"""Tries a user's certificate in a TLS handshake in memory, so that OpenSSL judges it as it does for real clients.

The verifier of `cryptography` follows the rules for public CAs, and refuses private certificates that clients accept.
"""

import contextlib
import ssl
from typing import Final

from sharedlogkv.inputs.files import Content, UnusableFile, create_client_context, load_key_pair
from sharedlogkv_operator.core.access.served_certificate import Certificates
from sharedlogkv_operator.core.certificates import format_bundle, parse_bundle
from sharedlogkv_operator.core.constants import CA_ENTRY, CERTIFICATE_ENTRY, KEY_ENTRY

REPLICA_CIPHERS: Final = "@SECLEVEL=2:ECDHE+AESGCM:ECDHE+CHACHA20"
"""The replicas' setting, which also rules out weak keys and signatures."""

_NO_CHECK_TIME: Final = 0x200000
"""OpenSSL's X509_V_FLAG_NO_CHECK_TIME. The caller compares the dates with the operator's clock."""

_ROUND_TRIPS: Final = 3

_CHAIN_ADVICE: Final = "Put its root CA into ca.crt, and all intermediate CAs after the certificate in tls.crt"
_ADVICE: Final = {
    **dict.fromkeys((2, 7, 18, 19, 20, 21), _CHAIN_ADVICE),
    26: "Issue it with the usages `server auth` and `digital signature`, from a CA that may sign for servers",
}
"""By OpenSSL's X509_V_ERR number: an unknown or wrong issuer, and an invalid purpose."""


def find_load_problem(chain: bytes, key: bytes) -> str | None:
    """Return why a replica can't load these files, or None."""
    if not parse_bundle(chain):
        return f"{CERTIFICATE_ENTRY} has no block BEGIN CERTIFICATE"
    try:
        _build_server(chain, key)
    except UnusableFile as error:
        return str(error)
    return None


def try_handshake(key: bytes, host: str | None, chain: Certificates, trusted: Certificates) -> str | None:
    """Return why clients reject a replica and what to do, or None. Dates are ignored. A large key takes a second.

    Args:
        key: the replica's private key.
        host: the name that the client asks for. With None, any name will do, and `trusted` needs no root CA.
        chain: the replica's certificate and its intermediate CAs.
        trusted: the client's CAs.
    """
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    try:
        context = create_client_context(Content(CA_ENTRY, format_bundle(trusted)))
        context.check_hostname = host is not None
        if host:  # Many clients need the root CA, for example those in Python before 3.13.
            context.verify_flags &= ~ssl.VERIFY_X509_PARTIAL_CHAIN
        context.verify_flags |= _NO_CHECK_TIME
        client = context.wrap_bio(to_client, to_server, server_hostname=host)
        server = _build_server(format_bundle(chain), key).wrap_bio(to_server, to_client, server_side=True)
        for side in (client, server) * _ROUND_TRIPS:
            with contextlib.suppress(ssl.SSLWantReadError):
                side.do_handshake()
    except ssl.SSLCertVerificationError as error:
        return f"{error.verify_message.rstrip('.')}. {_ADVICE.get(error.verify_code, 'Replace the certificate')}"
    except ssl.SSLError as error:
        return f"the handshake fails with {error.reason}. Issue it with an RSA or P-256 key for `digital signature`"
    except UnusableFile as error:
        return f"{error}. Correct this entry"
    return None


def _build_server(chain: bytes, key: bytes) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_ciphers(REPLICA_CIPHERS)
    load_key_pair(context, Content(CERTIFICATE_ENTRY, chain), Content(KEY_ENTRY, key))
    return context
