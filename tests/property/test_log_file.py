"""The lines of a log file: batches are read back, and damaged bytes are noticed."""

import io
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import BinaryIO

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.log.file import BatchCursor, StoredBatch, encode_batch, encode_header, read_header

LOG_ID = "file-" + "0123456789abcdef" * 2
HEADER = encode_header(LOG_ID, epoch=7)
OPTIONAL = st.none() | st.binary(max_size=9)
RECORDS = st.lists(st.tuples(st.binary(max_size=9), OPTIONAL, OPTIONAL), max_size=4)
BATCHES = st.lists(st.builds(StoredBatch, *[st.integers(0, 2**62)] * 3, RECORDS), min_size=1, max_size=5)


@contextmanager
def file_with(data: bytes) -> Iterator[BinaryIO]:
    """A file with this content."""
    with tempfile.TemporaryFile() as file:
        file.write(data)
        file.flush()
        yield file


def read(data: bytes) -> list[StoredBatch]:
    """The batches in a file with this content."""
    with file_with(data) as file:
        return list(BatchCursor().read(file))


@given(BATCHES)
def test_batches_are_read_back(batches: list[StoredBatch]) -> None:
    assert read(HEADER + b"".join(map(encode_batch, batches))) == batches


@given(BATCHES, st.data())
def test_a_file_that_is_cut_anywhere_is_a_log_of_its_first_batches(
    batches: list[StoredBatch], data: st.DataObject
) -> None:
    lines = [encode_batch(batch) for batch in batches]
    whole = HEADER + b"".join(lines)
    size = data.draw(st.integers(len(HEADER), len(whole)))
    complete = sum(len(HEADER) + sum(map(len, lines[: index + 1])) <= size for index in range(len(lines)))
    assert read(whole[:size]) == batches[:complete]


@given(BATCHES, st.data(), st.integers(1, 255))
def test_a_changed_byte_is_noticed_wherever_it_is(batches: list[StoredBatch], data: st.DataObject, change: int) -> None:
    damaged = bytearray(HEADER + b"".join(map(encode_batch, batches)))
    at = data.draw(st.integers(len(HEADER), len(damaged) - 1))
    damaged[at] ^= change
    if at == len(damaged) - 1:
        assert read(bytes(damaged)) == batches[:-1], "without its line break, the last batch is incomplete"
        return
    with pytest.raises(LogRefused, match="damaged at byte"):
        read(bytes(damaged))


@given(st.binary(max_size=100).filter(lambda data: not data.startswith(b"SLKVLOG")))
def test_only_a_log_has_a_header(data: bytes) -> None:
    file = io.BytesIO(data)
    file.name = os.devnull
    with pytest.raises(LogRefused, match="not a log"):
        read_header(file)
    assert read_header(io.BytesIO(HEADER + data)) == (LOG_ID, 7)
