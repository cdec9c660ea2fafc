"""Passwords and tokens of accounts.

The keys follow SCRAM (RFC 5802), in a simpler form:

    password -- scrypt with a salt --> client key -- SHA-256 --> stored key

The log has the stored key, and a token has the user's name and the client key. So every replica checks a token with one
quick hash, and needs no secret. A reader of the log or of a backup can't make a token, and must guess the password.
A token ends with its salt: when the user gets a different password, or is deleted.
"""

import base64
import hashlib
import hmac
from typing import Final

from sharedlogkv_replica.core.access.accounts import PasswordHash

ITERATIONS: Final = 3
"""scrypt's parameter p (RFC 7914), which multiplies the time. A hash then takes about as long as one of etcd's bcrypt,
for which the timeouts of its clients are made."""
SALT_BYTES: Final = 16

_BLOCKS: Final = 8192  # scrypt's N, of 1 KiB each; 8 MiB fit the least reserve of a replica's memory
_TOKEN_PREFIX: Final = b"slkv1."
_CLIENT_KEY_BYTES: Final = 32


def derive_client_key(password: bytes, salt: bytes, iterations: int) -> bytes:
    """Return the client key of a password. This is slow, and lets other threads run."""
    return hashlib.scrypt(password, salt=salt, n=_BLOCKS, r=8, p=iterations, dklen=_CLIENT_KEY_BYTES)


def build_hash(client_key: bytes, salt: bytes, iterations: int) -> PasswordHash:
    """Return the stored form of the password with this client key."""
    return PasswordHash(iterations, salt, hashlib.sha256(client_key).digest())


def is_client_key(client_key: bytes, password_hash: PasswordHash) -> bool:
    """Return whether `client_key` belongs to the password."""
    return hmac.compare_digest(hashlib.sha256(client_key).digest(), password_hash.stored_key)


def build_token(name: str, client_key: bytes) -> str:
    """Return the token of a user."""
    return (_TOKEN_PREFIX + base64.urlsafe_b64encode(client_key + name.encode()).rstrip(b"=")).decode()


def parse_token(token: bytes) -> tuple[str, bytes] | None:
    """Return the name and the client key in a token; None if it has another form."""
    if not token.startswith(_TOKEN_PREFIX):
        return None
    try:
        content = base64.urlsafe_b64decode(token.removeprefix(_TOKEN_PREFIX) + b"==")
        return content[_CLIENT_KEY_BYTES:].decode(), content[:_CLIENT_KEY_BYTES]
    except ValueError:
        return None
