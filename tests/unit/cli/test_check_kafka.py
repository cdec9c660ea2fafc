"""`slkv check-kafka` leads to the replica's command."""

import pytest

from sharedlogkv.cli.__main__ import run


def test_the_replicas_command_gets_the_arguments(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["check-kafka", "127.0.0.1:0"], {}) == 2
    assert capsys.readouterr().err.startswith("slkv check-kafka: BROKERS has the broker '127.0.0.1:0'")


def test_the_options_for_stores_are_refused(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        run(["--url=store", "check-kafka", "127.0.0.1:0"], {})
    assert "has its own options" in capsys.readouterr().err
