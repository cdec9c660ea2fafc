"""XAES-256-GCM (https://c2sp.org/XAES-256-GCM): AES-256-GCM with a nonce of 24 bytes.

The first half of the nonce, the *salt*, selects a derived key. The second half is GCM's IV. GCM allows 2^32 random IVs
for one key. Each writer draws its own salts, so writers need no shared counter to stay below this limit.
"""

from typing import Final

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.cmac import CMAC

SALT_BYTES: Final = 12
IV_BYTES: Final = 12


def derive_gcm(key: bytes, salt: bytes) -> AESGCM:
    """Return the cipher for all nonces that begin with `salt`."""
    derived = b""
    for counter in (b"\x00\x01", b"\x00\x02"):
        mac = CMAC(AES(key))
        mac.update(counter + b"X\x00" + salt)
        derived += mac.finalize()
    return AESGCM(derived)
