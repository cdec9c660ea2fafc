"""Decides which certificates of brokers are trusted. The model is Kafka's Java client.

| Java accepts | OpenSSL needs |
|---|---|
| a chain that ends at an intermediate CA, or at a CA with odd extensions | the CA as a TRUSTED CERTIFICATE |
| a wildcard in a part of a label, as in `kafka*.example.com` | no host flags; Python sets one |
| two CAs with one name, and no key identifiers | a context for each CA, because it tries only one |

Unlike Java, we refuse a CA without a valid copy, SHA-1, and RSA below 2048 bits. OpenSSL also refuses the wildcards
`*.example`, `*.*.example.com` and `kafka-*.example.com`.

librdkafka differs from our own connections in one case: a broker's own certificate can't replace its CA.
"""

import base64
import os
import re
import ssl
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Final, NamedTuple, TypeVar
from weakref import WeakKeyDictionary

from sharedlogkv.inputs.der import Identity, parse_identity
from sharedlogkv.inputs.files import Content, UnusableFile, create_client_context, load_key_pair, read_file
from sharedlogkv.inputs.saved import format_pem, parse_certificates
from sharedlogkv.kafka.login import Tls

_T = TypeVar("_T")

CAS_PER_NAME_LIMIT: Final = 4
"""At most this many CAs of one name are tried. Each one costs a context and a handshake."""

_WRONG_CA_CODES: Final = (7, 18, 19)
"""OpenSSL's X509_V_ERR numbers after it has taken the wrong CA of a name: a bad signature, or an unknown root."""

_TRUSTED_FOR_SERVERS: Final = bytes.fromhex("300c300a06082b06010505070301")
"""The bytes that `openssl x509 -addtrust serverAuth` appends to a certificate."""

_PEM_BLOCK: Final = re.compile(r"-----BEGIN [A-Z0-9 ]+-----([^-]*)-----END [A-Z0-9 ]+-----\n?")
_HASHED_NAME: Final = "[0-9a-f]" * 8 + ".[0-9]*"


class _Certificate(NamedTuple):
    """A PEM block. It has no identity if it is damaged, or has OpenSSL's trust settings already."""

    pem: str
    der: bytes
    identity: Identity | None


_narrower_contexts: Final = WeakKeyDictionary[ssl.SSLContext, dict[str, ssl.SSLContext]]()
"""For a context whose CAs share names: bundles with one key for each name, and their contexts."""

_needed_bundles: Final[set[int]] = set()
"""The hashes of the narrower bundles that the latest connection of their context has needed."""


@lru_cache(maxsize=16)
def load_context(
    tls: Tls, ca_name: str | None = None, certificate_name: str | None = None, key_name: str | None = None
) -> ssl.SSLContext:
    """Return the shared context for connections to brokers. The first call may block for tens of milliseconds.

    Raises:
        UnusableFile: OpenSSL refuses a part of `tls`. The message has the name of that part.
    """

    def create(bundle: str | None) -> ssl.SSLContext:
        context = create_client_context(Content(ca_name or "the CA of Kafka", bundle.encode()) if bundle else None)
        context._host_flags = 0  # type: ignore[attr-defined] # the public property sets only one other flag
        if tls.certificate is not None and tls.key is not None:
            chain = Content(certificate_name or "the client certificate", tls.certificate.encode())
            load_key_pair(context, chain, Content(key_name or "the client key", tls.key.encode()))
        return context

    if tls.ca is None:
        return create(None)
    ca = Content(ca_name or "the CA of Kafka", tls.ca.encode()).parse(parse_certificates)
    whole, *narrower = _list_bundles(ca, tls)
    context = create(whole)
    _narrower_contexts[context] = {bundle: create(bundle) for bundle in narrower}
    return context


async def try_each_ca(context: ssl.SSLContext, connect: Callable[[ssl.SSLContext], Awaitable[_T]]) -> _T:
    """Return `connect(context)`. If OpenSSL has taken the wrong CA of a name, repeat it with each CA of that name.

    Raises:
        OSError: the error of `connect`, which must have OpenSSL's error as its cause.
    """
    narrower, refusals = _narrower_contexts.get(context, {}), []
    for bundle, candidate in (("", context), *narrower.items()):
        try:
            connection = await connect(candidate)
        except OSError as error:
            if getattr(error.__cause__, "verify_code", None) not in _WRONG_CA_CODES:
                raise
            refusals.append(error)
        else:
            _needed_bundles.difference_update(map(hash, narrower))
            _needed_bundles.add(hash(bundle))
            return connection
    raise refusals[0]


def choose_bundle(tls: Tls) -> str:
    """Return the CAs for librdkafka as PEM. The result is empty if the system has no CAs. This may block.

    librdkafka can't try several CAs of one name, so it gets the CA that our own latest connection has needed.
    """
    whole, *narrower = _list_bundles("".join(_read_system_cas()) if tls.ca is None else tls.ca, tls)
    return next((bundle for bundle in narrower if hash(bundle) in _needed_bundles), whole)


def _list_bundles(pem: str, tls: Tls) -> list[str]:
    """Return a bundle with all CAs. If CAs share a name, bundles with one key for each name follow."""
    certificates = list(dict.fromkeys(map(_parse_block, _PEM_BLOCK.finditer(pem))))
    keys: dict[bytes, list[bytes]] = {}
    for subject, key in dict.fromkeys(each.identity[1:] for each in certificates if each.identity):
        keys.setdefault(subject, []).append(key)

    def is_in_turn(identity: Identity | None, turn: int) -> bool:
        return identity is None or identity.public_key == keys[identity.subject][turn % len(keys[identity.subject])]

    turns = min(CAS_PER_NAME_LIMIT, max(map(len, keys.values()), default=0))
    narrower = [[each for each in certificates if is_in_turn(each.identity, turn)] for turn in range(turns)]
    return [_mark_as_trusted(each, tls) for each in (certificates, *(narrower if turns > 1 else ()))]


def _mark_as_trusted(certificates: list[_Certificate], tls: Tls) -> str:
    """Return a bundle whose certificates end a chain without any flag. librdkafka has no setting for flags.

    OpenSSL also completes the chain of a lone client certificate from the bundle, up to the first mark. Then only the
    highest CAs get the mark.
    """
    completes_chain = (tls.certificate or "").count("-----BEGIN") == 1
    subjects = {each.identity.subject for each in certificates if each.identity}

    def needs_mark(identity: Identity) -> bool:
        return not completes_chain or identity.issuer == identity.subject or identity.issuer not in subjects

    return "".join(
        format_pem("TRUSTED CERTIFICATE", der + _TRUSTED_FOR_SERVERS) if identity and needs_mark(identity) else pem
        for pem, der, identity in certificates
    )


def _parse_block(block: re.Match[str]) -> _Certificate:
    try:
        der = base64.b64decode(block[1])
    except ValueError:
        der = b""
    return _Certificate(block[0], der, parse_identity(der))


def _read_system_cas() -> Iterator[str]:
    """Yield the CAs that Python finds. librdkafka has its own OpenSSL, which searches other places."""
    defaults = ssl.get_default_verify_paths()
    folders = os.environ.get(defaults.openssl_capath_env, defaults.openssl_capath).split(os.pathsep)
    hashed = [path for folder in folders if folder for path in sorted(Path(folder).glob(_HASHED_NAME))]
    for path in [Path(defaults.cafile), *hashed] if defaults.cafile else hashed:
        with suppress(UnusableFile):  # as OpenSSL does
            yield read_file(path).parse(parse_certificates)
