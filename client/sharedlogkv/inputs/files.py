"""Reads files with the parsers of `saved`, and loads their certificates and keys into TLS contexts."""

import os
import ssl
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple, TypeVar

from sharedlogkv.inputs.saved import parse_certificates, parse_private_key

_T = TypeVar("_T")

LIMIT_BYTES: Final = 64 << 20
"""No file of settings or credentials is larger. The limit ends the reading of a wrong path such as /dev/zero."""


class UnusableFile(OSError):
    """A file can't be used. The message has its name and the cause, and none of its content."""


class MissingFile(UnusableFile, FileNotFoundError):
    """A file does not exist."""


class Content(NamedTuple):
    """The bytes of a file, and the name by which messages refer to it."""

    name: str
    data: bytes

    def parse(self, parse: Callable[[bytes], _T]) -> _T:
        """Return `parse(data)`. Its `ValueError` becomes an `UnusableFile`."""
        try:
            return parse(self.data)
        except ValueError as error:
            raise UnusableFile(f"{self.name} {error}") from error


def read_file(path: Path) -> Content:
    """Return the content of a file.

    Raises:
        UnusableFile: it can't be read.
    """
    try:
        with path.open("rb") as file:
            data = b""
            while len(data) <= LIMIT_BYTES and (chunk := file.read(max(1 << 16, len(data)))):
                data += chunk
    except OSError as error:
        kind = MissingFile if isinstance(error, FileNotFoundError) else UnusableFile
        raise kind(f"{path} can't be read: {error.strerror}") from error
    if len(data) > LIMIT_BYTES:
        raise UnusableFile(f"{path} is larger than {LIMIT_BYTES >> 20} MiB")
    return Content(str(path), data)


def set_verification_rule(context: ssl.SSLContext) -> None:
    """Make a context verify certificates as Java and Go do. Python's own flags differ between its versions.

    Each trusted certificate ends a chain, also an intermediate CA or the peer's own certificate. The formal demands of
    RFC 5280 are not enforced, because many private CAs omit key identifiers (Strimzi #11375).
    """
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN


def create_client_context(authorities: Content | None) -> ssl.SSLContext:
    """Return a context that trusts these CAs, or else the CAs of the system.

    Raises:
        UnusableFile: the content has no valid certificates.
    """
    if authorities is None:
        context = ssl.create_default_context()
    else:
        with _offer_certificates(authorities) as path:
            context = ssl.create_default_context(cafile=path)
    set_verification_rule(context)
    return context


def load_authorities(context: ssl.SSLContext, authorities: Content) -> None:
    """Make the context trust these CAs.

    Raises:
        UnusableFile: the content has no valid certificates.
    """
    with _offer_certificates(authorities) as path:
        context.load_verify_locations(cafile=path)


def load_key_pair(context: ssl.SSLContext, chain: Content, key: Content, *, may_ask_passphrase: bool = False) -> None:
    """Make the context present a certificate with its chain. With `may_ask_passphrase`, OpenSSL may use the terminal.

    Raises:
        UnusableFile: the certificate or the key is not valid, or they do not belong together.
    """
    load_authorities(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), chain)  # so that a later error is about the key
    key_pem = key.parse(lambda data: parse_private_key(data, may_be_encrypted=may_ask_passphrase))
    try:
        with offer_as_file(chain.parse(parse_certificates) + key_pem) as path:
            context.load_cert_chain(path)
    except OSError as error:
        reason = getattr(error, "reason", None) or ""
        if "MISMATCH" in reason or reason == "NO_CERTIFICATE_ASSIGNED":
            raise UnusableFile(f"the key in {key.name} is not that of the first certificate in {chain.name}") from error
        if "TOO_SMALL" in reason or "TOO_WEAK" in reason:
            raise UnusableFile(f"{chain.name} has a certificate with a weak key or signature ({reason})") from error
        raise UnusableFile(f"{key.name} has a private key that is damaged, or needs another passphrase") from error


@contextmanager
def _offer_certificates(content: Content) -> Iterator[str]:
    """Yield a path with the certificates of `content`. An error of OpenSSL in the block becomes an `UnusableFile`."""
    with offer_as_file(content.parse(parse_certificates)) as path:
        try:
            yield path
        except ssl.SSLError as error:
            raise UnusableFile(f"{content.name} has a damaged certificate") from error


@contextmanager
def offer_as_file(text: str) -> Iterator[str]:
    """Yield a path with `text`, for a library that reads only files. On Linux, the file is only in memory."""
    if hasattr(os, "memfd_create"):
        with os.fdopen(os.memfd_create("pem"), "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            yield f"/proc/self/fd/{file.fileno()}"
    else:
        with tempfile.TemporaryDirectory() as folder:
            path = Path(folder, "pem")
            path.write_text(text, encoding="utf-8")
            yield str(path)
