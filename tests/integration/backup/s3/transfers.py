"""Whole transfers, each with a storage of its own that reads the present variables."""

import random

import pytest

from sharedlogkv.cli.backup.s3 import S3Storage
from sharedlogkv.cli.errors import CommandFailed
from tests.support.mock_s3 import BUCKET

PART_BYTES = 100_000
SMALL = b"a small backup"
LARGE = random.Random(1).randbytes(250_000)
KEY = "folder/a backup"
URL = f"s3://{BUCKET}/{KEY}"
FOLDER = f"s3://{BUCKET}/folder/"


def connect(timeout_seconds=100.0):
    return S3Storage(timeout_seconds=timeout_seconds)


def save(data=SMALL, **options):
    with connect(**options).create(URL) as write:
        for start in range(0, len(data), 30_000):
            write(data[start : start + 30_000])


def load(**options):
    with connect(**options).open(URL) as file:
        return file.read()


def fail(function, *arguments, **options):
    """Return the exit status and the message of a call that must fail."""
    with pytest.raises(CommandFailed) as raised:
        function(*arguments, **options)
    return raised.value.status, str(raised.value)
