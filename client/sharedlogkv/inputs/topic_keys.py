"""The keys of an encrypted topic, as the operator and the plugin find them in a Secret, and a replica in a folder.

A key is known by its id, which follows from its bytes. Its name is only for people: a renamed key still works, and
other bytes under the same name are another key.
"""

import base64
import hmac
import re
from typing import Final

from sharedlogkv.inputs import saved

KEY_BYTES: Final = 32
KEY_ID_BYTES: Final = 8


def parse_key(content: bytes) -> bytes:
    """Return the key in a file or in an entry of a Secret: `KEY_BYTES` bytes in base64 or in hexadecimal digits.

    No text has both meanings: a key in base64 has 43 characters, and hexadecimal digits come in pairs.

    Raises:
        ValueError: the content is no key. The message does not show it.
    """
    remedy = f"a key is {KEY_BYTES} random bytes, as `openssl rand -base64 {KEY_BYTES}` or `-hex` prints them"
    try:
        text = "".join(saved.parse_text(content).split()).rstrip("=")
        if re.fullmatch("(?:[0-9a-fA-F]{2})+", text):
            key = bytes.fromhex(text)
        else:
            key = base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
    except ValueError:
        raise ValueError(f"it is not base64 or hexadecimal; {remedy}") from None
    if len(key) != KEY_BYTES:
        raise ValueError(f"it has {len(key)} bytes; {remedy}")
    return key


def derive(key: bytes, purpose: bytes) -> bytes:
    """Return 32 bytes that serve only one purpose: HKDF-Expand with SHA-256 (RFC 5869), with `purpose` as its info."""
    return hmac.digest(key, purpose + b"\x01", "sha256")


def derive_key_id(key: bytes) -> str:
    """Return the id of a key, in hexadecimal digits. It is no secret."""
    return derive(key, b"slkv key id")[:KEY_ID_BYTES].hex()
