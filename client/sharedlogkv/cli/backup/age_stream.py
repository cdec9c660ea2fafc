"""Encrypts and decrypts the format of age (https://c2sp.org/age) piece by piece, in memory.

pyrage converts a whole stream in one call. It drops the error of its last write, and turns a signal's exception into
its own. So it runs in a thread that sees only two queues, and the caller does all input and output.
"""

import contextlib
import io
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from queue import SimpleQueue
from typing import Final

from sharedlogkv.cli.backup.age_keys import import_pyrage

_PIECE_BYTES: Final = 256 << 10


class BadAgeStream(Exception):
    """The encrypted data is cut or damaged."""


class OtherRecipient(Exception):
    """None of the private keys opens the data."""


class _Exchange:
    """The file that pyrage reads and writes. Each time its input runs out, it hands over its output and waits."""

    def __init__(self) -> None:
        self.inputs = SimpleQueue[bytes]()  # an empty piece is the end
        self.outputs = SimpleQueue[bytes]()
        self._unread = io.BytesIO()
        self._written: list[bytes] = []
        self._has_ended = False

    def read(self, size: int) -> bytes:
        while not (data := self._unread.read(size)) and size and not self._has_ended:
            self.hand_over()
            piece = self.inputs.get()
            self._unread, self._has_ended = io.BytesIO(piece), not piece
        return data

    def write(self, data: bytes) -> int:
        self._written.append(data)
        return len(data)

    def flush(self) -> None:
        """Do nothing: the caller gets the output when the input runs out."""

    def hand_over(self) -> None:
        written, self._written = self._written, []
        self.outputs.put(b"".join(written))


class AgeStream:
    """One encryption or decryption, used like `zlib.compressobj`. Its methods raise the errors of pyrage."""

    def __init__(self, exchange: _Exchange, call: Future[None]) -> None:
        self._exchange = exchange
        self._call = call
        call.add_done_callback(lambda _: exchange.hand_over())
        self._output = exchange.outputs.get()

    def update(self, data: bytes) -> bytes:
        """Add input, and return the output that is ready."""
        return self._convert(data) if data else b""

    def finish(self) -> bytes:
        """End the input, and return the rest of the output."""
        return self._convert(b"")

    def _convert(self, piece: bytes) -> bytes:
        output, self._output = self._output, b""
        if not self._call.done():
            self._exchange.inputs.put(piece)
            output += self._exchange.outputs.get()
        if self._call.done():
            self._call.result()
        return output


class DecryptedFile(io.RawIOBase):
    """The plain content of an age stream. It gives only authenticated bytes."""

    def __init__(self, read: Callable[[int], bytes], stream: AgeStream) -> None:
        self._read = read
        self._stream = stream
        self._plain = io.BytesIO()
        self._has_ended = False

    def read(self, size: int = -1) -> bytes:
        """Return up to `size` bytes; none at the end. Raises `BadAgeStream` or `OtherRecipient`."""
        while not (data := self._plain.read(size)) and size and not self._has_ended:
            piece = self._read(_PIECE_BYTES)
            self._has_ended = not piece
            try:
                self._plain = io.BytesIO(self._stream.update(piece) if piece else self._stream.finish())
            except (OSError, import_pyrage().DecryptError) as error:
                raise (OtherRecipient if "No matching keys" in str(error) else BadAgeStream) from error
        return data


def start_encryption(recipients: Sequence[str]) -> contextlib.AbstractContextManager[AgeStream]:
    """Yield a stream that encrypts to these public keys."""
    pyrage = import_pyrage()
    return _start(pyrage.encrypt_io, [pyrage.x25519.Recipient.from_str(each) for each in recipients])


@contextlib.contextmanager
def open_decrypted(read: Callable[[int], bytes], identities: Sequence[str]) -> Iterator[DecryptedFile]:
    """Yield the plain content of the age stream that `read` gives."""
    pyrage = import_pyrage()
    with _start(pyrage.decrypt_io, [pyrage.x25519.Identity.from_str(each) for each in identities]) as stream:
        yield DecryptedFile(read, stream)


@contextlib.contextmanager
def _start(convert: Callable[..., None], keys: Sequence[object]) -> Iterator[AgeStream]:
    exchange = _Exchange()
    with ThreadPoolExecutor(1) as thread:
        try:
            yield AgeStream(exchange, thread.submit(convert, exchange, exchange, keys))
        finally:
            exchange.inputs.put(b"")
