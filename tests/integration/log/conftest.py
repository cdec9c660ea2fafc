"""Many tests here delete their topic. The time until that is believed is tested in virtual time."""

import pytest

from sharedlogkv.kafka.cluster import doubt


@pytest.fixture(autouse=True)
def _short_doubt(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doubt, "DOUBT_SECONDS", 0.1)
