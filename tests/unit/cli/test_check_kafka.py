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


@pytest.mark.parametrize("option", ["--kafka-sasl-password hunter2", "--kafka-sasl-pass=hunter2"])
def test_a_password_is_not_taken_as_the_name_of_its_file(option, capsys):
    assert run(["check-kafka", "127.0.0.1:1", *option.split()], {}) == 2
    message = capsys.readouterr().err
    assert "name the file with --kafka-sasl-password-file" in message
    assert "hunter2" not in message
