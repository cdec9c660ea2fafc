"""Turns trust stores, key stores and keys into plain PEM. The content tells the format, as it does in Java.

A tenant's file can ask for hours of processor time or gigabytes of memory: by the hash of its password, or by the size
of its key. So a child process with limits opens it. The answers are cached, because each new connection reads the file.
"""

import base64
import hashlib
import json
import shlex
import signal
import ssl
import subprocess
import sys
import threading
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path
from typing import Final

from sharedlogkv.inputs.files import Content, UnusableFile, load_authorities
from sharedlogkv.inputs.saved import is_der_certificate, parse_certificates, parse_private_key, to_utf8

CPU_SECONDS: Final = 5
MEMORY_BYTES: Final = 64 << 20
PROCESSES_LIMIT: Final = 2
"""The children count towards the memory limit of the operator's container."""

CACHE_BYTES: Final = 8 << 20

_JAVA_FORMATS: Final = {bytes.fromhex("feedfeed"): "JKS", bytes.fromhex("cececece"): "JCEKS"}
_DER_SEQUENCE: Final = b"\x30"


@dataclass(frozen=True, slots=True)
class _Opened:
    """The key, its chain and all certificates of a file, as PEM. A missing part is empty."""

    key: str = field(repr=False)
    chain: str
    certificates: str


class _Answers:
    """The answers of the child, by the digest of the request. The least recently used answers are dropped first."""

    def __init__(self, limit_bytes: int) -> None:
        self._limit_bytes = limit_bytes
        self._lock = threading.Lock()
        self._answers: dict[bytes, bytes] = {}

    def get(self, digest: bytes) -> bytes | None:
        with self._lock:
            if (answer := self._answers.pop(digest, None)) is not None:
                self._answers[digest] = answer
            return answer

    def put(self, digest: bytes, answer: bytes) -> None:
        with self._lock:
            self._answers[digest] = answer
            while sum(len(key) + len(value) for key, value in self._answers.items()) > self._limit_bytes:
                del self._answers[next(iter(self._answers))]


_answers: Final = _Answers(CACHE_BYTES)
_processes: Final = threading.Semaphore(PROCESSES_LIMIT)


def read_authorities(store: Content, password: str | None) -> str:
    """Return the certificates of a trust store, or raise `UnusableFile`."""
    if _is_pem(store):
        certificates = store.parse(parse_certificates)
    elif not (certificates := _open_store(store, password).certificates):
        raise UnusableFile(f"{store.name} has no certificate")
    _check_certificates(Content(store.name, certificates.encode()))
    return certificates


def read_key_pair(store: Content, *, store_password: str | None, key_password: str | None) -> tuple[str, str]:
    """Return the chain and the private key of a key store, or raise `UnusableFile`."""
    if _is_pem(store):
        return store.parse(parse_certificates), read_key(store, key_password or store_password)
    opened = _open_store(store, store_password or key_password)
    if not (opened.key and opened.chain):
        raise UnusableFile(f"{store.name} has no private key with its certificate; it may be a trust store")
    return opened.chain, opened.key


def read_key(content: Content, password: str | None) -> str:
    """Return the private key of a PEM text without its encryption, or raise `UnusableFile`."""
    key = content.parse(lambda data: parse_private_key(data, may_be_encrypted=True))
    block = Content(content.name, key.encode())
    if "BEGIN ENCRYPTED" in key or "Proc-Type:" in key:
        return _open(block, password, what="an encrypted key").key
    if (opened := _decrypt(block, "")) is None:
        raise UnusableFile(f"{content.name} has a damaged private key")
    return opened.key


def _is_pem(store: Content) -> bool:
    if kind := _JAVA_FORMATS.get(store.data[:4]):
        name = shlex.quote(store.name)
        raise UnusableFile(
            f"{store.name} has the format {kind}; convert it, and name the new file: "
            f"keytool -importkeystore -srckeystore {name} -destkeystore {name}.p12 -deststoretype PKCS12"
        )
    if is_der_certificate(store.data):  # `parse_certificates` converts it
        return True
    return not store.data.startswith(_DER_SEQUENCE) or b"-----BEGIN" in to_utf8(store.data)


def _open_store(store: Content, password: str | None) -> _Opened:
    return _open(store, password, what="a PKCS#12 store")


def _open(content: Content, password: str | None, *, what: str) -> _Opened:
    if (opened := _decrypt(content, password or "")) is None:
        cause = "its password is wrong" if password else "its password is not given"
        raise UnusableFile(f"{content.name} can't be opened as {what}: {cause}, or it is damaged")
    return opened


def _decrypt(content: Content, password: str) -> _Opened | None:
    """Return the opened file, or None if it is damaged or the password is wrong. Raise `UnusableFile` otherwise."""
    limits = {"cpu_seconds": CPU_SECONDS, "memory_bytes": MEMORY_BYTES}
    request = json.dumps({"data": base64.b64encode(content.data).decode(), "password": password, **limits}).encode()
    digest = hashlib.sha256(request).digest()
    if (output := _answers.get(digest)) is None:
        _answers.put(digest, output := _run_child(request))
    answer = json.loads(output)
    if isinstance(answer, str):
        raise UnusableFile(f"{content.name} {answer}")
    return None if answer is None else _Opened(**answer)


def _run_child(request: bytes) -> bytes:
    """Return the answer of the program `decrypt`. Raise `UnusableFile` for a failure that may pass."""
    command = [sys.executable, "-P", str(Path(__file__).with_name("decrypt.py"))]
    try:
        with _processes:
            done = subprocess.run(command, input=request, capture_output=True, check=False)
    except OSError as error:
        raise UnusableFile(f"the process that opens it does not start: {error.strerror}") from error
    if done.returncode == -signal.SIGXCPU:
        return json.dumps(f"needs more than {CPU_SECONDS} s to open; use fewer iterations, or a smaller key").encode()
    if done.returncode != 0:
        raise UnusableFile(f"the process that opens it ends with the status {done.returncode}")
    return done.stdout


@lru_cache(maxsize=16)
def _check_certificates(certificates: Content) -> None:
    load_authorities(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), certificates)
