"""The content of files and Secrets, as editors save it.

All parsers accept a byte order mark, UTF-16 with such a mark, any kind of line breaks, and line breaks at the end.
"""

import binascii
import codecs
import contextlib
import re
from typing import Final

from sharedlogkv.inputs.der import parse_identity

_PEM_BEGIN: Final = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(?=\s*?($|\n|[A-Za-z0-9+/]{16}))")
"""A line end or base64 must follow, because a comment may quote the first line of a block."""

_CERTIFICATE_LABELS: Final = ("CERTIFICATE", "TRUSTED CERTIFICATE", "X509 CERTIFICATE")


def to_utf8(content: bytes) -> bytes:
    """Return text as UTF-8 without a byte order mark. Content without a mark stays as it is."""
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        with contextlib.suppress(UnicodeDecodeError):
            return content.decode("utf-32" if content.startswith(codecs.BOM_UTF32_LE) else "utf-16").encode()
    return content.removeprefix(codecs.BOM_UTF8)


def parse_text(content: bytes) -> str:
    """Return the text of a file that must not be empty."""
    try:
        text = to_utf8(content).decode()
    except UnicodeDecodeError:
        text = None
    if text is None or "\0" in text:
        raise ValueError("is not text; save it as UTF-8")
    if not text.strip("\r\n"):
        raise ValueError("is empty")
    return text


def parse_password(content: bytes) -> str:
    """Return a password without the blank lines around it. Spaces in its own line are part of the password."""
    text = parse_text(content)
    return text.strip("\r\n") if text.isspace() else re.sub(r"\A\s*[\r\n]|[\r\n]\s*\Z", "", text)


def parse_token(content: bytes) -> str:
    """Return a bearer token without the white space around it. The result is empty if there is nothing else."""
    token = to_utf8(content).strip()
    if not re.fullmatch(rb"[!-~]*", token):
        raise ValueError("must contain only the token: one word of ASCII characters")
    return token.decode()


def parse_certificates(content: bytes) -> str:
    """Return the PEM blocks of the certificates, without comments and other blocks. DER is converted."""
    if is_der_certificate(content):
        return format_pem("CERTIFICATE", content)
    blocks = _find_pem_blocks(content)
    certificates = [block for label, block in blocks if label in _CERTIFICATE_LABELS]
    if not certificates:
        raise ValueError(_describe_missing("certificate", blocks, content))
    return "".join(certificates)


def is_der_certificate(content: bytes) -> bool:
    """Return True for one binary certificate, as `keytool -exportcert` and Windows save it."""
    return parse_identity(content) is not None


def format_pem(label: str, data: bytes) -> str:
    """Return a PEM block."""
    lines = (binascii.b2a_base64(data[start : start + 48]).decode() for start in range(0, len(data), 48))
    return f"-----BEGIN {label}-----\n{''.join(lines)}-----END {label}-----\n"


def parse_private_key(content: bytes, *, may_be_encrypted: bool = False) -> str:
    """Return the PEM block of the first private key."""
    blocks = _find_pem_blocks(content)
    key = next((block for label, block in blocks if label.endswith("PRIVATE KEY")), None)
    if key is None:
        raise ValueError(_describe_missing("private key", blocks, content))
    if not may_be_encrypted and re.search(r"BEGIN ENCRYPTED|Proc-Type: 4,ENCRYPTED", key):
        raise ValueError("has a private key with a passphrase; remove the passphrase with `openssl pkey`")
    return key


def _find_pem_blocks(content: bytes) -> list[tuple[str, str]]:
    """Return the label and the text of each block (RFC 7468).

    Text between blocks may have any encoding. Lines that begin with `#` are ignored, so a block can be commented out.
    """
    lines = to_utf8(content).decode("ascii", "ignore").splitlines()
    text = "\n".join(line.strip() for line in lines if not line.lstrip().startswith("#"))
    blocks = []
    for begin in _PEM_BEGIN.finditer(text):
        label = begin[1]
        end_line = f"-----END {label}-----"
        end = text.find("-----", begin.end())
        if end < 0 or not text.startswith(end_line, end):
            raise ValueError(f"is cut off: the line {end_line} is missing")
        body = text[begin.end() : end]
        # An encrypted key has header lines, which an empty line ends. In other blocks, all white space separates lines.
        has_headers = ":" in body
        body_lines = body.strip().splitlines() if has_headers else body.split()
        blocks.append((label, "\n".join([f"-----BEGIN {label}-----", *body_lines, end_line, ""])))
    return blocks


def _describe_missing(wanted: str, blocks: list[tuple[str, str]], content: bytes) -> str:
    if blocks:
        return f"has no {wanted}, but a block {blocks[0][0]}"
    if not to_utf8(content).strip():
        return "is empty"
    if re.search(rb"#.*-----BEGIN", to_utf8(content)):
        return f"has no {wanted}, except in lines that begin with #, which are ignored"
    return f"has no {wanted} in the format PEM, which begins with the line -----BEGIN ...-----"
