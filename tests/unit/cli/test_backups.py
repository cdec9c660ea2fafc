"""The reader of backups."""

import io

from sharedlogkv.cli.backup.file_format import BackupReader, BackupWriter
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.errors import CommandFailed


def test_no_cut_and_no_changed_bit_yields_other_content():
    file, page = io.BytesIO(), [{"key": "a", "value": "b", "version": 2}]
    writer = BackupWriter(file.write, Header(2, "2026-03-01T13:30:00Z", 1))
    writer.add_page("items", page)
    writer.finish()
    data = file.getvalue()

    def read(content):
        try:
            return list(BackupReader(io.BytesIO(content), "it").read_pages())
        except CommandFailed:
            return None

    assert read(data) == [("items", page)]
    assert read(data + data) is None
    for at in range(len(data)):
        assert read(data[:at]) is None
        for bit in range(8):  # some bits, such as those of gzip's time, mean nothing
            assert read(data[:at] + bytes([data[at] ^ 1 << bit]) + data[at + 1 :]) in (None, [("items", page)])
