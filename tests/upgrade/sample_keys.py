"""Derives the keys of the encrypted samples. They protect nothing."""

import base64
import hashlib

_BECH32_DIGITS = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
_BECH32_GENERATOR = (0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3)
_IDENTITY_PREFIX = "age-secret-key-"


def derive_key(name):
    """Return the 32 bytes of the key with this name."""
    return hashlib.sha256(f"throw-away test key of the samples of b905986: {name}".encode()).digest()


def write_log_keys(folder):
    """Create a folder with the log's keys `first` and `second`, and return it."""
    folder.mkdir(exist_ok=True)
    for name in ("first", "second"):
        (folder / name).write_bytes(base64.b64encode(derive_key(name)))
    return folder


def derive_identity():
    """Return the backup's private key as age writes it, in Bech32 (BIP 173)."""
    digits = _split_digits(int.from_bytes(derive_key("age")) << 4, count=52)
    prefix, checksum = _IDENTITY_PREFIX.encode(), 1
    for digit in (*(byte >> 5 for byte in prefix), 0, *(byte & 31 for byte in prefix), *digits, *[0] * 6):
        top, checksum = checksum >> 25, (checksum & 0x1FFFFFF) << 5 ^ digit
        for bit, term in enumerate(_BECH32_GENERATOR):
            checksum ^= term * (top >> bit & 1)
    digits += _split_digits(checksum ^ 1, count=6)
    return f"{_IDENTITY_PREFIX}1{''.join(_BECH32_DIGITS[digit] for digit in digits)}".upper()


def _split_digits(number, *, count):
    return [number >> 5 * place & 31 for place in reversed(range(count))]
