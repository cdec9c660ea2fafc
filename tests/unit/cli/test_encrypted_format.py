"""Format 3 of backups, in memory."""

import io
import random
import threading

import pytest

from sharedlogkv.cli.backup.age_keys import NoIdentity, derive_recipient, generate_identity
from sharedlogkv.cli.backup.file_format import BackupReader, NotABackup, open_writer
from sharedlogkv.cli.backup.header import Header

PRIVATE = generate_identity()
PAGE = [{"key": "key", "value": random.Random(1).randbytes(50_000).hex(), "version": 1}]
CHUNK_BYTES = (64 << 10) + 16


def start_writer(write):
    return open_writer(write, Header(7, "2027-01-01T00:00:00Z", 1), [derive_recipient(PRIVATE)])


def build_backup(pages):
    pieces = []
    with start_writer(pieces.append) as writer:
        for _ in range(pages):
            writer.add_page("items", PAGE)
        writer.finish()
    return pieces


def read(data):
    with BackupReader(io.BytesIO(data), "file").decrypt([PRIVATE]) as reader:
        return [page for _, page in reader.read_pages()]


def test_neither_side_holds_the_whole_backup():
    pieces = build_backup(20)
    assert max(map(len, pieces)) < 4 * CHUNK_BYTES
    file, threads = io.BytesIO(b"".join(pieces)), set(threading.enumerate())
    with BackupReader(file, "file").decrypt([PRIVATE]) as reader:
        assert next(reader.read_pages()) == ("items", PAGE)
        assert file.tell() < 5 * CHUNK_BYTES
    assert set(threading.enumerate()) <= threads
    assert read(file.getvalue()) == [PAGE] * 20


def test_a_cut_a_changed_byte_and_an_appendix_are_noticed():
    data = b"".join(build_backup(3))
    start, payload = data.index(b"\n") + 1, data.index(b"\n", data.index(b"\n--- ") + 1) + 17
    for at in (*range(start, payload, 23), *range(payload, len(data), CHUNK_BYTES), len(data) - 1):
        with pytest.raises(NotABackup, match="is cut"):
            read(data[:at])
        with pytest.raises((NotABackup, NoIdentity)):
            read(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :])
    with pytest.raises(NotABackup):
        read(data + b"\n")


@pytest.mark.parametrize("change", [b'3,"revision":8', b'3,"store":"a","revision":7', b'1,"revision":7'])
def test_a_changed_first_line_is_noticed(change):
    with pytest.raises(NotABackup, match="is damaged"):
        read(b"".join(build_backup(0)).replace(b'3,"revision":7', change, 1))


@pytest.mark.parametrize("error", [OSError, KeyboardInterrupt])
def test_an_error_of_the_last_write_reaches_the_caller(error):
    writes = build_backup(0)

    def write(_):
        writes.pop()
        if not writes:
            raise error

    with pytest.raises(error), start_writer(write) as writer:
        writer.finish()
