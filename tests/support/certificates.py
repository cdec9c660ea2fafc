"""Creates certificate authorities and certificates, and writes files in the way of the kubelet."""

import ipaddress
import ssl
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final, TypeAlias

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

PrivateKey: TypeAlias = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey

LOOPBACK: Final = ("localhost", "127.0.0.1")
_TWO_DAYS_SECONDS: Final = 2 * 86400


@dataclass(frozen=True)
class Certificate:
    """A certificate with its private key."""

    parsed: x509.Certificate
    key: PrivateKey

    @property
    def pem(self) -> str:
        return self.parsed.public_bytes(serialization.Encoding.PEM).decode()

    @property
    def key_pem(self) -> str:
        form = (serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        return self.key.private_bytes(*form).decode()

    @property
    def entries(self) -> dict[str, str]:
        """The entries of a Secret of the type kubernetes.io/tls."""
        return {"tls.crt": self.pem, "tls.key": self.key_pem}

    @property
    def expires_at(self) -> float:
        """End of the validity in seconds since the epoch."""
        return self.parsed.not_valid_after_utc.timestamp()

    def load_into(self, context: ssl.SSLContext) -> None:
        """Make the context present this certificate."""
        with tempfile.NamedTemporaryFile("w") as file:
            file.write(self.pem + self.key_pem)
            file.flush()
            context.load_cert_chain(file.name)


def create_authority(common_name: str = "test CA", *, issuer: Certificate | None = None) -> Certificate:
    """Return a root CA, or with `issuer` an intermediate CA."""
    return issue(issuer, common_name, names=(), is_authority=True)


def issue(
    issuer: Certificate | None,
    common_name: str = "test",
    *,
    names: Sequence[str] = LOOPBACK,
    valid_seconds: float = _TWO_DAYS_SECONDS,
    key: PrivateKey | None = None,
    is_authority: bool = False,
    age_seconds: float = 86400,
    extensions: Sequence[x509.ExtensionType] = (),
) -> Certificate:
    """Return a certificate that suits servers and clients.

    Args:
        issuer: the CA; None makes a self-signed certificate.
        common_name: the subject.
        names: DNS names and IP addresses.
        valid_seconds: time from now until it expires; negative, down to a day, for an expired certificate.
        key: the private key; a new P-256 key by default.
        is_authority: whether it may sign certificates.
        age_seconds: time since its validity began.
        extensions: further extensions.
    """
    key = key or ec.generate_private_key(ec.SECP256R1())
    signer = issuer.key if issuer else key
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])
    now = datetime.now(UTC)
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer.parsed.subject if issuer else subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - timedelta(seconds=age_seconds))
        .not_valid_after(now + timedelta(seconds=valid_seconds))
        .add_extension(x509.BasicConstraints(ca=is_authority, path_length=None), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
    )
    if is_authority:
        signs_certificates = x509.KeyUsage(False, False, False, False, False, True, False, False, False)
        builder = builder.add_extension(signs_certificates, critical=True)
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(map(_parse_name, names)), critical=False)
    return Certificate(builder.sign(signer, hashes.SHA256()), key)


def _parse_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def client_context(*authorities: Certificate, certificate: Certificate | None = None) -> ssl.SSLContext:
    """Return the context of a client that trusts only `authorities`, and presents `certificate`."""
    context = ssl.create_default_context(cadata="".join(authority.pem for authority in authorities))
    if certificate is not None:
        certificate.load_into(context)
    return context


def mount_secret(folder: Path, entries: Mapping[str, str | bytes]) -> None:
    """Replace all files of `folder` at once, by swapping the symbolic link `..data` as the kubelet does."""
    folder.mkdir(exist_ok=True)
    version = Path(tempfile.mkdtemp(prefix="..", dir=folder))
    for name, text in entries.items():
        (version / name).write_bytes(text.encode() if isinstance(text, str) else text)
        if not (folder / name).is_symlink():
            (folder / name).symlink_to(f"..data/{name}")
    (folder / "..data_tmp").symlink_to(version.name)
    (folder / "..data_tmp").replace(folder / "..data")
