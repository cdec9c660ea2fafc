"""Decides which certificates of brokers are trusted."""

import ssl
from functools import lru_cache

from sharedlogkv.inputs.files import Content, create_client_context, load_key_pair
from sharedlogkv.kafka.login import Tls


@lru_cache(maxsize=16)
def load_context(
    tls: Tls, ca_name: str | None = None, certificate_name: str | None = None, key_name: str | None = None
) -> ssl.SSLContext:
    """Return the shared context for connections to brokers. The first call may block for tens of milliseconds.

    Raises:
        UnusableFile: OpenSSL refuses a part of `tls`. The message has the name of that part.
    """
    context = create_client_context(None if tls.ca is None else Content(ca_name or "the CA of Kafka", tls.ca.encode()))
    if tls.certificate is not None and tls.key is not None:
        chain = Content(certificate_name or "the client certificate", tls.certificate.encode())
        load_key_pair(context, chain, Content(key_name or "the client key", tls.key.encode()))
    return context
