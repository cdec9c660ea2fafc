"""A store's certificate authority (CA) and the certificate of its replicas, as functions of the time.

A new CA replaces the old CA in three phases, so that every client trusts every replica at all times:

1. The bundle has both CAs, and the replicas keep their certificate.
2. After the overlap, the new CA signs a new certificate.
3. After the overlap again, the old CA leaves the bundle.

No phase needs the old CA's key. So a lost key is handled like a planned rotation.
The extensions follow RFC 5280, section 4.2, which Python 3.13 enforces.
"""

import base64
import hashlib
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from ipaddress import IPv4Address
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from sharedlogkv.inputs.saved import parse_certificates, parse_private_key

AUTHORITY_LIFETIME: Final = timedelta(days=3650)
CERTIFICATE_LIFETIME: Final = timedelta(days=90)
RENEWAL_RATIO: Final = 2 / 3
"""A certificate is renewed after this share of its lifetime, as cert-manager does."""

CLOCK_SKEW: Final = timedelta(hours=1)
"""Certificates are backdated by this time, and count as expired this much earlier."""

GenerateKey = Callable[[], EllipticCurvePrivateKey]

_AUTHORITY_NAME: Final = "SharedLogKV CA"

_KEY_LIMIT_BYTES: Final = 16 << 10
"""An RSA key of 16,384 bits, the largest that OpenSSL uses, has 13 KiB as PEM."""

_DIFFIE_HELLMAN: Final = (bytes.fromhex("2a864886f70d010301"), bytes.fromhex("2a8648ce3e0201"))
"""The object identifiers of such keys in PKCS #3 and X9.42."""


@dataclass(frozen=True, slots=True)
class KeyPair:
    """A certificate and its private key."""

    certificate: x509.Certificate
    key: EllipticCurvePrivateKey

    @property
    def certificate_pem(self) -> bytes:
        """The certificate in PEM format."""
        return self.certificate.public_bytes(Encoding.PEM)

    @property
    def key_pem(self) -> bytes:
        """The private key in PEM format."""
        return self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


@dataclass(frozen=True, slots=True)
class ServerTls:
    """The certificates that the replicas have.

    Attributes:
        pair: their own certificate; None if it is missing or damaged.
        bundle: the trusted CAs, the newest first.
        published_at: the time at which the newest CA entered the bundle; None if it is unknown.
    """

    pair: KeyPair | None
    bundle: tuple[x509.Certificate, ...]
    published_at: datetime | None


def renew_authority(authority: KeyPair | None, *, now: datetime, generate_key: GenerateKey) -> KeyPair:
    """Return the CA, or a new CA if it is missing or due."""
    if authority is not None and not _is_due(authority.certificate, now):
        return authority
    key = generate_key()
    # Some clients look up a CA by its name alone, so the CAs of a bundle need different names.
    name = _build_name(f"{_AUTHORITY_NAME} {_identify(key).digest.hex()[:16]}")
    builder = _begin_certificate(key, is_authority=True, now=now).subject_name(name).issuer_name(name)
    return KeyPair(builder.sign(key, SHA256()), key)


def is_generated(certificate: x509.Certificate) -> bool:
    """Return True if the certificate names a CA of `renew_authority`."""
    return _AUTHORITY_NAME.encode() in certificate.tbs_certificate_bytes


def renew_bundle(
    tls: ServerTls, authority: KeyPair, *, overlap: timedelta, now: datetime
) -> tuple[x509.Certificate, ...]:
    """Return the CAs to trust: the current CA, and earlier CAs while a replica may still use them."""
    current = authority.certificate
    if tls.pair is not None and is_issued_by(tls.pair.certificate, current):
        issued_at = tls.pair.certificate.not_valid_before_utc + CLOCK_SKEW
        if now >= issued_at + overlap:
            return (current,)
    return (current, *(earlier for earlier in tls.bundle if earlier != current))


def renew_server_tls(
    tls: ServerTls,
    authority: KeyPair,
    *,
    dns_names: Sequence[str],
    overlap: timedelta,
    now: datetime,
    generate_key: GenerateKey,
) -> ServerTls:
    """Return the certificates that the replicas should have now. They name `dns_names` and 127.0.0.1."""
    bundle = renew_bundle(tls, authority, overlap=overlap, now=now)
    published_at = tls.published_at if tls.published_at and authority.certificate in tls.bundle else now
    names = x509.SubjectAlternativeName([*map(x509.DNSName, dns_names), x509.IPAddress(IPv4Address("127.0.0.1"))])
    if tls.pair is None or not _is_trusted(tls.pair.certificate, bundle, now):
        is_outdated = True
    elif is_issued_by(tls.pair.certificate, authority.certificate):
        has_names = any(extension.value == names for extension in tls.pair.certificate.extensions)
        is_outdated = not has_names or _is_due(tls.pair.certificate, now)
    else:
        is_outdated = now >= published_at + overlap
    pair = _issue(authority, generate_key(), names, now=now) if is_outdated else tls.pair
    return ServerTls(pair, bundle, published_at)


def parse_key_pair(certificate_pem: bytes, key_pem: bytes) -> KeyPair | None:
    """Return the pair, or None if a part is damaged or the parts do not match."""
    try:
        certificate, key = x509.load_pem_x509_certificate(certificate_pem), _load_key(parse_private_key(key_pem))
        if isinstance(key, EllipticCurvePrivateKey) and certificate.public_key() == key.public_key():
            return KeyPair(certificate, key)
    except (ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion):
        pass
    return None


def parse_authority(certificate_pem: bytes, key_pem: bytes) -> KeyPair | None:
    """Return the pair if it is an intact, self-signed CA; otherwise None."""
    pair = parse_key_pair(certificate_pem, key_pem)
    if pair is None or not is_issued_by(pair.certificate, pair.certificate):
        return None
    values = [extension.value for extension in pair.certificate.extensions]
    return pair if any(isinstance(value, x509.BasicConstraints) and value.ca for value in values) else None


def parse_bundle(pem: bytes) -> tuple[x509.Certificate, ...]:
    """Return the certificates of a PEM file, or none if the file is damaged."""
    try:
        bundle = tuple(x509.load_pem_x509_certificates(parse_certificates(pem).encode()))
        for each in bundle:  # The library converts dates only when they are read, and fails for the year 0.
            _ = each.not_valid_before_utc, each.not_valid_after_utc
    except (ValueError, x509.InvalidVersion):
        return ()
    return bundle


def check_certificates(content: bytes) -> str:
    """Return the certificates of a user's entry as plain PEM.

    Raises:
        ValueError: the entry can't be used. The message continues its name.
    """
    pem = parse_certificates(content)
    # librdkafka also reads OpenSSL's own TRUSTED CERTIFICATE, which `parse_bundle` skips.
    if "BEGIN CERTIFICATE" in pem and not parse_bundle(content):
        raise ValueError("has a damaged certificate")
    return pem


def check_key_pair(chain: bytes, content: bytes) -> str:
    """Return the private key of a user's entry as plain PEM. It must belong to the first certificate of `chain`.

    Raises:
        ValueError: the entry can't be used. The message continues its name.
    """
    pem = parse_private_key(content)
    try:
        key = _load_key(pem)
        is_matching = all(first.public_key() == key.public_key() for first in parse_bundle(chain)[:1])
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise ValueError("has a damaged private key") from error
    if not is_matching:
        raise ValueError("has a key that is not that of the first certificate")
    return pem


def _load_key(pem: str) -> PrivateKeyTypes:
    """Load a key without a long computation, because a tenant chooses it and all stores share the event loop.

    Loading a Diffie-Hellman key tests its prime, and loading a DSA key raises to its power. An RSA key is not checked,
    because only its public part is used.
    """
    der = base64.b64decode("".join(line for line in pem.splitlines()[1:-1] if ":" not in line))
    if len(pem) > _KEY_LIMIT_BYTES or any(algorithm in der for algorithm in _DIFFIE_HELLMAN):
        raise ValueError("TLS can't use this key")
    return load_pem_private_key(pem.encode(), None, unsafe_skip_rsa_key_validation=True)


def format_bundle(bundle: Iterable[x509.Certificate]) -> bytes:
    """Return the certificates as one PEM file."""
    return b"".join(certificate.public_bytes(Encoding.PEM) for certificate in bundle)


def compute_fingerprint(certificate: x509.Certificate) -> str:
    """Return the first 16 hexadecimal digits of the certificate's SHA-256 fingerprint."""
    return certificate.fingerprint(SHA256()).hex()[:16]


def identify_issuer(chain: Sequence[x509.Certificate], bundle: Sequence[x509.Certificate]) -> str:
    """Return a hash of the name and the key of the CA that has signed the last certificate of a chain.

    The hash stays if a certificate is renewed, or if the CA uses another intermediate CA. `bundle` may lack the CA.
    """
    top = chain[-1]
    try:
        key_id = top.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    except (x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType, ValueError):
        key_id = None
    keys = (issuer.public_key() for issuer in (top, *bundle) if is_issued_by(top, issuer))
    key_id = key_id or next((x509.SubjectKeyIdentifier.from_public_key(key).digest for key in keys), b"")
    try:
        name = top.issuer.public_bytes()
    except (ValueError, TypeError):  # The library parses a name only when it is read.
        name = b""
    return hashlib.sha256(name + key_id).hexdigest()[:16]


def _issue(
    authority: KeyPair, key: EllipticCurvePrivateKey, names: x509.SubjectAlternativeName, *, now: datetime
) -> KeyPair:
    builder = (
        _begin_certificate(key, is_authority=False, now=now)
        .subject_name(_build_name("SharedLogKV replica"))
        .issuer_name(authority.certificate.subject)
        .add_extension(names, critical=False)
        .add_extension(x509.ExtendedKeyUsage([x509.OID_SERVER_AUTH]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.key.public_key()), critical=False)
    )
    return KeyPair(builder.sign(authority.key, SHA256()), key)


def _begin_certificate(key: EllipticCurvePrivateKey, *, is_authority: bool, now: datetime) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder()
        .public_key(key.public_key())
        .serial_number(int.from_bytes(_identify(key).digest[:16]))  # Unique, because each certificate has a new key.
        .not_valid_before(now - CLOCK_SKEW)
        .not_valid_after(now + (AUTHORITY_LIFETIME if is_authority else CERTIFICATE_LIFETIME))
        .add_extension(x509.BasicConstraints(ca=is_authority, path_length=0 if is_authority else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(_identify(key), critical=False)
    )


def _identify(key: EllipticCurvePrivateKey) -> x509.SubjectKeyIdentifier:
    return x509.SubjectKeyIdentifier.from_public_key(key.public_key())


def _build_name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])


def _is_due(certificate: x509.Certificate, now: datetime) -> bool:
    start, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    return not _is_valid(certificate, now) or now >= start + (end - start) * RENEWAL_RATIO


def _is_valid(certificate: x509.Certificate, now: datetime) -> bool:
    return certificate.not_valid_before_utc <= now < certificate.not_valid_after_utc - CLOCK_SKEW


def _is_trusted(certificate: x509.Certificate, bundle: Sequence[x509.Certificate], now: datetime) -> bool:
    issuers = (issuer for issuer in bundle if is_issued_by(certificate, issuer))
    return _is_valid(certificate, now) and any(_is_valid(issuer, now) for issuer in issuers)


def is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    """Return True if `issuer` has signed the certificate."""
    try:
        certificate.verify_directly_issued_by(issuer)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True
