"""A program that opens a PKCS#12 store or a PEM key, and checks the key. `key_stores` runs it.

It reads a JSON object with `data` in base64, `password`, `cpu_seconds` and `memory_bytes`. It prints JSON:

- After a success, an object with `key`, `chain` and `certificates` as PEM.
- For damaged data or a wrong password, null.
- For any other problem, the error message. The caller puts the file's name before it.
"""

import base64
import json
import math
import resource
import sys
import time

from cryptography.exceptions import InternalError, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
    pkcs12,
)
from cryptography.x509 import Certificate

_KEY_KINDS = (rsa.RSAPrivateKey, ec.EllipticCurvePrivateKey, ed25519.Ed25519PrivateKey, ed448.Ed448PrivateKey)
"""TLS 1.3 has no use for DSA and DH, and a large key of these kinds is slow each time that it is loaded."""


def _open(data: bytes, password: bytes | None) -> dict[str, str] | str:
    if data.startswith(b"-----BEGIN"):
        return _export(load_pem_private_key(data, password), [], [])
    key, own, others = pkcs12.load_key_and_certificates(data, password)
    chain = [own] if own else []
    while chain and (issuers := [each for each in others if each.subject == chain[-1].issuer and each not in chain]):
        chain.append(issuers[0])
    return _export(key, chain, [*chain[:1], *others])


def _export(
    key: PrivateKeyTypes | None, chain: list[Certificate], certificates: list[Certificate]
) -> dict[str, str] | str:
    if key is not None and not isinstance(key, _KEY_KINDS):
        return "has a kind of key that is not supported; use an RSA or EC key"
    return {
        "key": key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode() if key else "",
        "chain": "".join(each.public_bytes(Encoding.PEM).decode() for each in chain),
        "certificates": "".join(each.public_bytes(Encoding.PEM).decode() for each in certificates),
    }


def main() -> None:
    """Answer the request on the standard input."""
    request = json.load(sys.stdin)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    # The kernel counts from the start of the process, and Python's imports can take seconds on a slow machine.
    cpu_limit_seconds = math.ceil(time.process_time()) + request["cpu_seconds"]
    resource.setrlimit(resource.RLIMIT_CPU, (cpu_limit_seconds, cpu_limit_seconds + 1))
    if sys.platform == "linux":  # macOS does not apply this limit
        resource.setrlimit(resource.RLIMIT_DATA, (request["memory_bytes"], request["memory_bytes"]))
    try:
        answer = _open(base64.b64decode(request["data"]), request["password"].encode() or None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        answer = None
    except (MemoryError, InternalError):  # OpenSSL reports a failed allocation of scrypt as the latter
        answer = f"needs more than {request['memory_bytes'] >> 20} MiB to open; export it again without scrypt"
    json.dump(answer, sys.stdout)


if __name__ == "__main__":
    main()
