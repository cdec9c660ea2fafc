"""Chooses the source of the past for the replicas in this process."""

import pytest

from sharedlogkv_replica.service import past


def ignore_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let `/v1/past` and `/v1/changes` scan the log, also for a point that the history has."""
    monkeypatch.setattr(past, "find_recalled_revision", lambda *_, **__: None)
