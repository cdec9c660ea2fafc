"""The format of a backup: lines of JSON in one gzip stream. docs/backup.md describes it, and later releases read it.

| line | members |
|---|---|
| first | `format`, `version`, and the members in `header.py` |
| in version 2, any number | `roles`, and then `users`, from `GET /v1/backup` |
| then any number | `leases`, a page of `GET /v1/backup/leases` |
| then any number | `items` and perhaps `origins`, a page of `GET /v1/backup/keys` |
| last | `totals`, and `sha256` of all earlier lines |

An encrypted backup has a plain copy of the first line with version 3, and then that gzip stream in the format of age.
"""

import contextlib
import gzip
import hashlib
import io
import json
import zlib
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import IO, Any, Final, Self

from sharedlogkv.cli import plain_data
from sharedlogkv.cli.backup.age_keys import AGE_FILE_START, NoIdentity, derive_recipient
from sharedlogkv.cli.backup.age_stream import AgeStream, BadAgeStream, OtherRecipient, open_decrypted, start_encryption
from sharedlogkv.cli.backup.header import ACCOUNTS_VERSION, ENCRYPTED_VERSION, FIRST_VERSION, FORMAT, Header
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.migration import snapshot_file
from sharedlogkv.client.model import Json, encode_json
from sharedlogkv.client.past.pages import Page, join_origins, split_origins

try:  # ISA-L writes the same format 5 to 20 times as fast. The client alone does not install it.
    from isal.isal_zlib import compressobj
except ImportError:
    from zlib import compressobj  # type: ignore[assignment] # the two signatures differ

HEAD_BYTES: Final = 16 << 10
"""This much of a file contains its first line."""

_COMPRESSION_LEVEL: Final = 1
_GZIP_WINDOW_BITS: Final = 31
_GZIP_MAGIC: Final = b"\x1f\x8b"
_OTHER_ARCHIVES: Final = (_GZIP_MAGIC, b"PK\x03\x04", b"\xfd7zXZ", b"BZh", b"\x28\xb5\x2f\xfd")
_HEADER_LIMIT_BYTES: Final = 4096
_LINE_LIMIT_BYTES: Final = 1 << 30  # more than the JSON of the largest value that a store can be set to accept


class NotABackup(CommandFailed):
    """A file is not a backup, or is cut or damaged."""


class ForeignFile(NotABackup):
    """A file has other content than a backup."""


class BackupWriter:
    """Passes the bytes of a backup to `write`. Add the pages in the order of the format.

    A thread compresses each line while the caller fetches the next page. The caller's own thread calls `write`, so that
    a signal ends the wait for a pipe or an upload.

    Attributes:
        totals: the number of entries so far, by the kind of their pages.
        size_bytes: the size of the file so far.
    """

    def __init__(self, write: Callable[[bytes], object], header: Header, encryption: AgeStream | None = None) -> None:
        self.totals = dict.fromkeys(header.page_kinds, 0)
        self.size_bytes = 0
        self._write = write
        self._encryption = encryption
        if encryption is not None:
            self._emit(_encode_header(header, is_encrypted=True))
        self._compressor = compressobj(_COMPRESSION_LEVEL, wbits=_GZIP_WINDOW_BITS)
        self._digest = hashlib.sha256()
        self._thread = ThreadPoolExecutor(1)  # it ends with this object
        self._compressed = self._thread.submit(self._compress, _encode_header(header, is_encrypted=False))

    def add_page(self, kind: str, page: list[Json]) -> None:
        """Add a page of one of `Header.page_kinds`."""
        if page:
            self.totals[kind] += len(page)
            self._add_line(encode_json(split_origins(page) if kind == "items" else {kind: page}) + b"\n")

    def copy_items(self, page: Page) -> None:
        """Add a page of items. If possible, it is not encoded again, which would take longer than all other work."""
        if line := _cut_line(page):
            self.totals["items"] += len(page.document["items"])
            self._add_line(line)
        else:
            self.add_page("items", join_origins(page.document))

    def finish(self) -> None:
        """Write the last line. Without it, readers refuse the backup."""
        self._pass_on(self._compressed.result())
        line = encode_json({"totals": self.totals, "sha256": self._digest.hexdigest()}) + b"\n"
        self._pass_on(self._compress(line) + self._compressor.flush())
        if self._encryption is not None:
            self._emit(self._encryption.finish())

    def _add_line(self, line: bytes) -> None:
        previous, self._compressed = self._compressed, self._thread.submit(self._compress, line)
        self._pass_on(previous.result())

    def _compress(self, line: bytes) -> bytes:
        self._digest.update(line)
        return self._compressor.compress(line)

    def _pass_on(self, data: bytes) -> None:
        self._emit(data if self._encryption is None else self._encryption.update(data))

    def _emit(self, data: bytes) -> None:
        self.size_bytes += len(data)
        self._write(data)


@contextlib.contextmanager
def open_writer(write: Callable[[bytes], object], header: Header, recipients: Sequence[str]) -> Iterator[BackupWriter]:
    """Yield a writer that encrypts to `recipients`, if there are any."""
    with start_encryption(recipients) if recipients else contextlib.nullcontext() as encryption:
        yield BackupWriter(write, header, encryption)


def _encode_header(header: Header, *, is_encrypted: bool) -> bytes:
    return encode_json(replace(header, is_encrypted=is_encrypted).build_json()) + b"\n"


def _cut_line(page: Page) -> bytes:
    """Return the line of a page, cut from its body; empty if the body has another layout than in this example.

    The body `{"revision":7,"items":[...],"origins":[...],"cursor":"x"}` has the line `{"items":[...],"origins":[...]}`.
    The other members are encoded again, to find the text before and after the two lists.
    """
    document, body = page.document, page.body
    if not document["items"] or not _are_parallel_objects(document["items"], document.get("origins")) or b"\n" in body:
        return b""
    others = {name: [] if name == "items" else member for name, member in document.items() if name != "origins"}
    head, _, tail = encode_json(others).partition(b'"items":[]')
    if not body.startswith(head) or not body.endswith(tail):
        return b""
    return b"".join((b"{", memoryview(body)[len(head) : -len(tail)], b"}\n"))


class BackupReader:
    """Reads a backup from the beginning of `file`, also an unpacked one. Encrypted pages need `decrypt`.

    All methods raise `NotABackup` if it is not a whole backup, and `CommandFailed` if this program can't read it.

    Attributes:
        header: the first line.
        totals: the number of entries so far, by the kind of their pages.
        read_bytes: the size of the lines so far.
    """

    def __init__(self, file: IO[bytes], name: str) -> None:
        self.read_bytes = 0
        self._name = name
        self._digest = hashlib.sha256()
        file.seek(0)
        magic = file.read(len(_GZIP_MAGIC))
        if len(magic) < len(_GZIP_MAGIC):
            raise self._build_error("is empty or cut")
        file.seek(0)
        self._lines = gzip.GzipFile(fileobj=file, mode="rb") if magic == _GZIP_MAGIC else file
        self._first_line = self._read_first_line()
        self.header = self._parse_header(self._first_line)
        self.totals = dict.fromkeys(self.header.page_kinds, 0)

    @property
    def checksum(self) -> str:
        """A digest of all lines so far."""
        return self._digest.hexdigest()

    @contextlib.contextmanager
    def decrypt(self, identities: Sequence[str]) -> Iterator[Self]:
        """Let the block read the pages, and check the plain first line. A plain backup needs no `identities`.

        Raises:
            NoIdentity: none of these private keys opens the backup.
        """
        if not self.header.is_encrypted:
            if identities:
                plain_data.warn(f"--identity is not used, because {self._name} is not encrypted")
            yield self
            return
        if not identities:
            advice = "name the file with its private key in --identity"
            raise NoIdentity(f"{self._name} is encrypted; {advice}", ExitStatus.USAGE)
        with open_decrypted(self._lines.read, identities) as plain:
            self._lines, self._digest = gzip.GzipFile(fileobj=plain, mode="rb"), hashlib.sha256()
            try:
                original = self._read_first_line()
            except OtherRecipient:
                problem = f"{self._name} is not encrypted to {' or '.join(map(derive_recipient, identities))}"
                advice = "name the private key of one of its recipients in --identity"
                raise NoIdentity(f"{problem}; {advice}", ExitStatus.ACCESS_DENIED) from None
            if {**original, "version": ENCRYPTED_VERSION} != self._first_line:
                raise self._build_error("is damaged: its first line differs from the encrypted copy")
            yield self

    def read_pages(self, *, with_origins: bool = True) -> Iterator[tuple[str, list[Json]]]:
        """Yield each page with its kind. The pages are valid only if the iteration ends without an error."""
        while True:
            checksum = self.checksum
            try:
                document = self._parse(self._read_line(_LINE_LIMIT_BYTES))
            except MemoryError:
                raise CommandFailed(f"{self._name} is damaged, or has a line that needs more memory") from None
            if "sha256" in document:
                break
            kind = next((kind for kind in self.totals if isinstance(document.get(kind), list)), None)
            if kind is None or not _are_parallel_objects(document[kind], document.get("origins", document[kind])):
                raise self._build_error("is damaged: a line has an unknown form")
            self.totals[kind] += len(document[kind])
            yield kind, join_origins(document) if kind == "items" and with_origins else document[kind]
        if self._read_line(1) or (document["sha256"], document.get("totals")) != (checksum, self.totals):
            raise self._build_error("is damaged: its checksum is wrong")

    def _read_first_line(self) -> dict[str, Any]:
        line = self._read_line(_HEADER_LIMIT_BYTES)
        if FORMAT.encode() not in line or not line.startswith(b"{"):
            raise ForeignFile(f"{self._name} is not a backup of SharedLogKV; {_advise(line)}")
        document = self._parse(line)
        if (version := document.get("version")) not in (FIRST_VERSION, ACCOUNTS_VERSION, ENCRYPTED_VERSION):
            found = f"has the format version {version}, and this release reads up to {ENCRYPTED_VERSION}"
            raise CommandFailed(f"{self._name} {found}; use a later release")
        return document

    def _parse_header(self, document: Json) -> Header:
        try:
            return Header.parse(document)
        except (KeyError, OverflowError, TypeError, ValueError):
            raise self._build_error("is damaged in its first line") from None

    def _read_line(self, limit_bytes: int) -> bytes:
        try:
            line = self._lines.readline(limit_bytes)
        except EOFError:
            raise self._build_error("is cut") from None
        except BadAgeStream:
            raise self._build_error("is cut or damaged: it fails the check of its encryption") from None
        except (gzip.BadGzipFile, zlib.error) as error:
            raise self._build_error(f"is damaged: {error}") from None
        self._digest.update(line)
        self.read_bytes += len(line)
        return line

    def _parse(self, line: bytes) -> dict[str, Any]:
        try:
            document = json.loads(line)
        except (RecursionError, ValueError):
            document = None
        if not isinstance(document, dict):
            raise self._build_error("is damaged: a line is not JSON" if line.endswith(b"\n") else "is cut")
        return document

    def _build_error(self, problem: str) -> NotABackup:
        return NotABackup(f"{self._name} {problem}; use another backup, from the list of `slkv backups`")


def _are_parallel_objects(entries: list[object], origins: object) -> bool:
    """Return whether both are lists of the same number of JSON objects."""
    return isinstance(origins, list) and len(entries) == len(origins) and {*map(type, entries + origins)} <= {dict}


def _advise(line: bytes) -> str:
    """Return the remedy for a file that begins with `line`, after gzip was undone."""
    if line.startswith(b"SLKVLOG"):
        return "it is a store's log, so serve it with `slkv serve --log`"
    if AGE_FILE_START.match(line):
        return "the whole file is encrypted, so unpack it first, with `age --decrypt`"
    if line.startswith(_OTHER_ARCHIVES) or line[257:262] == b"ustar":
        return "it is an archive, or compressed once more, so unpack it first"
    if snapshot_file.is_snapshot(line):
        return snapshot_file.REMEDY
    return "use another backup, or `slkv import` for JSON and .env files"


def parse_head(head: bytes, name: str) -> Header:
    """Return the first line of a backup that begins with `head`. Raises the errors of `BackupReader`."""
    return BackupReader(io.BytesIO(head), name).header


def parse_first_items(head: bytes) -> list[Json]:
    """Return the first page of items of a backup that begins with `head`, without their origins.

    It raises the errors of `BackupReader`.
    """
    with BackupReader(io.BytesIO(head), "the backup").decrypt(()) as reader:
        return next((page for kind, page in reader.read_pages(with_origins=False) if kind == "items"), [])
