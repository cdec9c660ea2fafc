"""Many tests here delete their topic. The time until that is believed is tested in virtual time."""

import pytest

from sharedlogkv.kafka.cluster import confirmation


@pytest.fixture(autouse=True)
def _quick_confirmation(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(confirmation, "CONFIRMATION_SECONDS", 0.1)
