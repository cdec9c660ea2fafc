"""A mock S3, small parts, and pauses that take no time."""

import time
from types import SimpleNamespace

import botocore.session
import pytest
from botocore.loaders import create_loader

from sharedlogkv.cli.backup.s3 import attempts, upload
from tests.integration.backup.s3.transfers import PART_BYTES
from tests.support.mock_s3 import mock_s3

_LOADER = create_loader()


@pytest.fixture
def pauses(monkeypatch):
    """The pauses between attempts, in seconds."""
    seconds = []
    monkeypatch.setattr(attempts, "time", SimpleNamespace(monotonic=time.monotonic, sleep=seconds.append))
    return seconds


@pytest.fixture
def s3(monkeypatch, pauses):
    monkeypatch.setattr(upload, "PART_BYTES", PART_BYTES)
    monkeypatch.setattr(botocore.session, "create_loader", lambda *_: _LOADER)  # parses the models only once
    with mock_s3() as server:
        yield server
