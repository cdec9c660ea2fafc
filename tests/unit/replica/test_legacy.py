"""Settings, requests and log files of the release b693092."""

import base64
import itertools
import os
import signal
import subprocess
import sys

import pytest

from sharedlogkv_replica import legacy
from sharedlogkv_replica.config import find_unknown_variables, parse_config
from sharedlogkv_replica.core.reads.read_consistency import ConsistencyLevel
from sharedlogkv_replica.errors import ConfigError, LogRefused
from sharedlogkv_replica.log.file import BatchCursor, read_header
from tests.upgrade.releases import RELEASES
from tests.upgrade.stored_data import VALUES, read_sample

ORIGINAL = base64.b64decode(read_sample(RELEASES[0], "file", "Leader")["base64"])


def configure(*arguments, **variables):
    environment = {f"SLKV_REPLICA_{name}": value for name, value in variables.items()}
    settings = legacy.translate_settings(["--log", "memory:", *arguments], environment)
    assert find_unknown_variables(settings.environment) == []
    return parse_config(settings.arguments, settings.environment), settings.replaced


def test_deprecated_flags_keep_their_meaning():
    config, replaced = configure("--default-max-lag-ms", "200", "--max-lag-seconds=0", "--default-consistency=session")
    assert (config.default_max_lag_seconds, config.shed_at_lag_seconds) == (0.2, 0)
    assert config.default_consistency is ConsistencyLevel.EVENTUAL
    assert replaced == {
        "--default-max-lag-ms": "--default-max-lag-seconds",
        "--max-lag-seconds": "--shed-at-lag-seconds",
        "--default-consistency=session": "--default-consistency=eventual",
    }


def test_deprecated_variables_keep_their_meaning():
    config, replaced = configure(DEFAULT_MAX_LAG_MS="200", MAX_LAG_SECONDS="20", DEFAULT_CONSISTENCY="session")
    assert (config.default_max_lag_seconds, config.shed_at_lag_seconds) == (0.2, 20)
    assert config.default_consistency is ConsistencyLevel.EVENTUAL
    assert replaced["SLKV_REPLICA_MAX_LAG_SECONDS"] == "SLKV_REPLICA_SHED_AT_LAG_SECONDS"


@pytest.mark.parametrize(
    ("arguments", "variables"),
    [
        (("--shed-at-lag-seconds=7", "--max-lag-seconds=20"), {}),
        ((), {"SHED_AT_LAG_SECONDS": "7", "MAX_LAG_SECONDS": "20"}),
        (("--max-lag-seconds=7",), {"SHED_AT_LAG_SECONDS": "20"}),
    ],
)
def test_a_flag_wins_over_a_variable_and_then_a_successor_over_its_old_name(arguments, variables):
    assert configure(*arguments, **variables)[0].shed_at_lag_seconds == 7


def test_present_settings_pass_without_a_warning():
    config, replaced = configure("--default-consistency", "bounded", "--max-bytes=5")
    assert (config.default_consistency, config.max_bytes, replaced) == (ConsistencyLevel.BOUNDED, 5, {})


def test_an_invalid_value_is_reported_under_the_name_that_was_typed():
    with pytest.raises(ConfigError, match=r"--default-max-lag-ms is '1\.5': must be a whole number"):
        configure("--default-max-lag-ms=1.5")


@pytest.mark.parametrize(
    ("token", "parameters", "can_append", "expected"),
    [
        (b"id:7", {"consistency": b"session"}, True, (b"id:7", {"consistency": b"eventual"})),
        (b"id:0:15", {"timeout_ms": b"5"}, True, (b"id:0", {"timeout_ms": b"5", "consistency": b"linearizable"})),
        (
            b"id:0:15",
            {"consistency": b"bounded", "max_lag_ms": b"9"},
            True,
            (b"id:0", {"consistency": b"linearizable"}),
        ),
        (b"id:0:15", {"consistency": b"session"}, False, (b"id:0", {"consistency": b"bounded", "max_lag_ms": b"0"})),
        (b"id:0:15", {"consistency": b"misspelt"}, True, (b"id:0", {"consistency": b"misspelt"})),
        (b"id:1:15", {}, True, (b"id:1:15", {})),
        (None, {}, True, (None, {})),
    ],
)
def test_a_read_with_an_old_token_includes_all_acknowledged_writes(token, parameters, can_append, expected):
    assert legacy.translate_read(token, parameters, can_append=can_append) == expected


def test_a_warning_names_the_successor_once(caplog):
    legacy.warn_once.cache_clear()
    for _ in range(2):
        legacy.translate_read(None, {"consistency": b"session"}, can_append=True)
    assert [record.successor for record in caplog.records] == ["consistency=eventual"]


@pytest.fixture
def path(tmp_path):
    path = tmp_path / "log"
    path.write_bytes(ORIGINAL)
    return path


def read_values(path):
    with path.open("rb") as file:
        read_header(file)
        values = {key: value for batch in BatchCursor().read(file) for key, value, _ in batch.records if key[0]}
    return {key: value for key, value in values.items() if value is not None}


def list_files(path):
    return {each.name: each.read_bytes() for each in path.parent.iterdir()}


def test_a_file_is_converted_once_and_the_original_stays(path):
    path.chmod(0o640)
    legacy.migrate_log(path.as_uri())
    converted = list_files(path)
    legacy.migrate_log(path.as_uri())
    assert list_files(path) == converted == {"log": path.read_bytes(), "log.SLKVLOG1": ORIGINAL}
    assert read_values(path) == VALUES
    assert path.stat().st_mode & 0o777 == 0o640
    with path.open("rb") as file:
        assert read_header(file) == (f"file-{ORIGINAL[8:24].hex()}", 2)  # two replicas have claimed the log


def test_a_symbolic_link_stays_a_link(path):
    link = path.with_name("link")
    link.symlink_to(path)
    legacy.migrate_log(link.as_uri())
    assert link.is_symlink()
    assert read_values(path) == VALUES


def test_another_file_with_the_name_of_the_original_is_not_replaced(path):
    path.with_name("log.SLKVLOG1").write_bytes(b"other")
    legacy.migrate_log(path.as_uri())
    assert (list_files(path)["log.SLKVLOG1"], list_files(path)["log.SLKVLOG1.2"]) == (b"other", ORIGINAL)


def test_an_unconfirmed_batch_that_a_crash_has_torn_is_left_out(path):
    path.write_bytes(ORIGINAL + ORIGINAL[40:70])
    legacy.migrate_log(path.as_uri())
    assert read_values(path) == VALUES


def test_a_damaged_or_cut_file_is_refused_and_unchanged(path):
    for place in range(8, len(ORIGINAL), 7):
        flipped = ORIGINAL[:place] + bytes([ORIGINAL[place] ^ 1]) + ORIGINAL[place + 1 :]
        for damaged in (flipped, ORIGINAL[:place]):
            path.write_bytes(damaged)
            with pytest.raises(ConfigError, match="SLKVLOG1, and is damaged at byte"):
                legacy.migrate_log(path.as_uri())
            assert list_files(path) == {"log": damaged}


def test_a_full_disk_leaves_the_file_unchanged(path, monkeypatch):
    def fail(_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(ConfigError, match=r"can't be converted: .*No space left"):
        legacy.migrate_log(path.as_uri())
    assert list_files(path) == {"log": ORIGINAL}


CRASH = """
import os, signal, sys
from sharedlogkv_replica import legacy

def die_at_a_line(frame, event, _):
    global remaining
    remaining -= event == "line"
    if not remaining:
        os.kill(os.getpid(), signal.SIGKILL)
    return die_at_a_line if frame.f_code.co_name in {"migrate_log", "_write_converted", "_link_backup"} else None

for line in sys.stdin:
    remaining = int(line)
    if not os.fork():
        sys.settrace(die_at_a_line)
        legacy.migrate_log(sys.argv[1])
        os._exit(0)
    print(os.waitstatus_to_exitcode(os.wait()[1]), flush=True)
"""
"""For each number on stdin, converts a file in a child process, which is killed after so many lines of code."""


def test_a_conversion_survives_a_crash_at_any_line(path):
    pipe, command = subprocess.PIPE, [sys.executable, "-c", CRASH, path.as_uri()]
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as converter:
        for lines in itertools.count(1):
            for file in path.parent.iterdir():
                file.unlink()
            path.write_bytes(ORIGINAL)
            print(lines, file=converter.stdin, flush=True)
            status = int(converter.stdout.readline())
            assert path.read_bytes() == ORIGINAL or read_values(path) == VALUES
            legacy.migrate_log(path.as_uri())
            assert list_files(path) == {"log": path.read_bytes(), "log.SLKVLOG1": ORIGINAL}
            assert read_values(path) == VALUES
            if status != -signal.SIGKILL:
                break
    assert status == 0
    assert lines > 40


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"SLKVLOG4 of a later release\n", "in the format SLKVLOG4, and this version reads SLKVLOG3. Keep the file"),
        (b"SLKVLOG3 file-", "is damaged in its first line"),
    ],
)
def test_a_file_of_an_unknown_format_is_named_and_unchanged(path, content, message):
    path.write_bytes(content)
    legacy.migrate_log(path.as_uri())
    with path.open("rb") as file, pytest.raises(LogRefused, match=message):
        read_header(file)
    assert list_files(path) == {"log": content}
