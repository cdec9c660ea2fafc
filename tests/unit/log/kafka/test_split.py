"""The checksums of fetched batches on a platform for which google-crc32c has no wheel."""

import runpy
from pathlib import Path

import google_crc32c
import pytest

from sharedlogkv_replica.log.kafka.read import split
from tests.support.log.record_batches import build_stored


def test_checksums_are_never_computed_in_pure_python(monkeypatch):
    monkeypatch.setattr(google_crc32c, "implementation", "python")
    monkeypatch.setattr(google_crc32c, "value", lambda _: pytest.fail("this would stall the event loop"))
    split_class = runpy.run_path(str(Path(split.__file__).with_name("split.py")))["Split"]
    data = build_stored(0, 1, [(0, b"k", b"v")]).data + build_stored(1, 2, [(1, b"k", b"v")]).data[:-1] + b"!"
    fetched = split_class(memoryview(data), 0, 2, ())
    assert not fetched.step()
    assert fetched.end == 1
    assert fetched.later_damage
