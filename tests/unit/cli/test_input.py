"""The command line, the settings, and the input of `slkv txn`."""

import subprocess
import sys

import pytest

from sharedlogkv.cli.__main__ import run
from sharedlogkv.cli.arguments import COMMANDS, parse_arguments
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.terminal.text import escape_bytes
from sharedlogkv.cli.transaction_input import Transaction, parse_transaction
from sharedlogkv.client import Compare, Delete, Get, Put

URL = {"SLKV_URL": "https://127.0.0.1:1"}


@pytest.mark.parametrize(
    "line",
    [
        "-n shop -o json put settings key value --ttl 2m",
        "put settings key value -n shop -o json --ttl 120",
        "put -n shop settings key --ttl 120s -o json value",
        "put settings --ttl 2m -n shop -o json -- key value",
    ],
)
def test_options_may_stand_anywhere(line: str) -> None:
    arguments = parse_arguments(line.split(), {}, is_plugin=True)
    assert (arguments.store, arguments.key, arguments.value) == ("settings", b"key", b"value")
    assert (arguments.namespace, arguments.output, arguments.ttl_seconds) == ("shop", "json", 120)


def test_an_option_overrides_its_variable_and_the_plugin_ignores_variables() -> None:
    environ = {"SLKV_CA_FILE": "a", "SLKV_TOKEN_FILE": "b"}
    arguments = parse_arguments(["--ca-file", "c", "lease", "ls"], environ, is_plugin=False)
    assert (arguments.ca_file, arguments.token_file) == ("c", "b")
    arguments = parse_arguments(["ls", "settings"], environ, is_plugin=True)
    assert (arguments.ca_file, arguments.token_file) == (None, None)


@pytest.mark.parametrize(
    "words",
    [
        ["del", "--prefix", ""],
        ["del", "a", "--prefix", "--if-version", "3"],
        ["put", "a", "b", "--if-version", "0"],
        ["put", "a", "b", "--ttl", "soon"],
        ["ls", "--timeout", "nan"],
        ["lease"],
        ["del", "a", "--in-parts"],
        ["lock", "a", "true"],
        ["lock", "a", "--"],
        ["lock", "--", "a", "true"],
        ["lock", "a", "--wait", "-1"],
        ["get", "--escaped", r"a\q"],
    ],
)
def test_wrong_arguments_end_with_status_2(words: list[str]) -> None:
    with pytest.raises(SystemExit, match=r"^2$"):
        parse_arguments(words, URL, is_plugin=False)


@pytest.mark.parametrize(
    ("environ", "message"),
    [
        ({"SLKV_URL": " , "}, "URL is empty"),
        ({"SLKV_URL": "ftp://localhost:8080"}, "begin with http"),
        ({"SLKV_URL": "http://127.0.0.1:1/v1/kv/"}, "ends before /v1/kv"),
        ({**URL, "SLKV_CA": "no PEM"}, "(SLKV_CA) has no certificate"),
        ({"SLKV_URL": "http://a..b"}, "'a..b' is not a host name"),
        ({**URL, "SLKV_TOKEN": "s3cret\nword"}, "SLKV_TOKEN must contain only the token"),
        ({**URL, "SLKV_TOKEN_FILE": "/no/file"}, "can't read the token from /no/file"),
        ({**URL, "SLKV_CA_FILE": __file__}, f"{__file__} has no certificate"),
    ],
)
def test_a_wrong_setting_is_named_in_one_line(
    environ: dict[str, str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["get", "key"], environ) is ExitStatus.USAGE
    [line] = capsys.readouterr().err.splitlines()
    assert message in line
    assert "s3cret" not in line


def test_durations_and_words_have_the_forms_of_all_programs() -> None:
    put = parse_arguments(["put", "a", "1", "--ttl", "1h30m", "--timeout", "500ms", "-o", "JSON"], {}, is_plugin=False)
    assert (put.ttl_seconds, put.timeout_seconds, put.output) == (5400, 0.5, "json")
    get = parse_arguments(["get", "a", "--consistency", "Linearizable"], {}, is_plugin=False)
    assert get.consistency == "linearizable"


@pytest.mark.parametrize("name", ["settings", "slkv/settings", "sharedlogkv.sharedlog.dev/settings"])
def test_the_plugin_takes_a_name_as_kubectl_prints_it(name: str) -> None:
    assert parse_arguments(["status", name], {}, is_plugin=True).store == "settings"


def test_the_plugin_refuses_another_kind_or_a_namespace_before_the_name(capsys) -> None:
    with pytest.raises(SystemExit, match=r"^2$"):
        parse_arguments(["status", "shop/settings"], {}, is_plugin=True)
    assert "pass a namespace with -n" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["", "status", *(name for name in COMMANDS if name != "backups")])
def test_each_command_of_the_plugin_can_lack_the_name(command: str) -> None:
    arguments = parse_arguments([*command.split(), "-n", "shop"], {}, is_plugin=True)
    assert (arguments.command, arguments.store, arguments.namespace) == (command, None, "shop")


def test_a_surplus_argument_cannot_control_the_terminal(capsys) -> None:
    with pytest.raises(SystemExit, match=r"^2$"):
        parse_arguments(["ls", "x", "\x1b[2J"], {}, is_plugin=False)
    assert "unrecognized arguments: \\x1b[2J" in capsys.readouterr().err


def test_endless_input_is_refused(capsys) -> None:
    assert run(["txn", "/dev/zero"], URL) is ExitStatus.USAGE
    assert "/dev/zero is larger than 65 MiB" in capsys.readouterr().err


@pytest.mark.parametrize("key", [bytes(range(256)), rb"\x00", "\0é\x9b\u202e\U000e0001".encode()])
def test_a_key_that_is_printed_can_be_passed_with_escaped(key: bytes) -> None:
    printed = escape_bytes(key)
    assert parse_arguments(["put", "--escaped", printed], URL, is_plugin=False).key == key
    for command in ("get", "del", "watch", "history"):
        assert parse_arguments([command, "--escaped", printed], URL, is_plugin=False).scope.name == key
    listing = parse_arguments(["ls", printed, "--start", printed, "--end", printed, "--escaped"], URL, is_plugin=False)
    assert listing.scope.name == listing.start == listing.end == key


@pytest.mark.parametrize("head", ["lock shop a", "lock shop a --wait 5", "-n x lock --ttl 5 shop a -o json"])
def test_the_command_of_a_lock_keeps_all_its_words(head: str) -> None:
    program = ["git", "-o", "--", "--ttl", "--", ""]
    assert parse_arguments([*head.split(), "--", *program], {}, is_plugin=True).program == program
    assert parse_arguments(head.split(), {}, is_plugin=True).program == []


def test_help_does_not_load_the_client() -> None:
    command = [sys.executable, "-X", "importtime", "-m", "sharedlogkv.cli", "--help"]
    imports = subprocess.run(command, capture_output=True, text=True, check=True).stderr
    assert "argparse" in imports
    assert "aiohttp" not in imports


def test_a_transaction_has_the_form_of_the_http_api() -> None:
    document = b"""{"if": [{"keyBase64": "/w==", "version": 3, "value": "x"}], "else": [],
        "then": [{"put": "a", "valueBase64": "AA==", "ttl": 5}, {"delete": "b", "prefix": true}, {"get": "c"}]}"""
    assert parse_transaction(document) == Transaction(
        [Compare(b"\xff", version=3, value=b"x")],
        [Put(b"a", b"\0", ttl_seconds=5), Delete(b"b", prefix=True), Get(b"c")],
        [],
    )
    assert parse_transaction(b"{}").else_ is None


@pytest.mark.parametrize(
    ("document", "message"),
    [
        (b"", "not JSON"),
        pytest.param(b"[" * 100_000, "not valid", id="nested too deeply"),
        (b"[]", "expected an object"),
        (b'{"iff": []}', "'iff' is not expected"),
        (b'{"if": [{"key": "a", "exists": true}], "if": []}', "repeats"),
        (b'{"if": [{"key": "a"}]}', r"if\[0\]: a condition needs"),
        (b'{"if": [{"key": "a", "version": true}]}', "version must be a whole number"),
        (b'{"if": [{"key": "a", "version": 0}]}', "version 0 never matches"),
        (b'{"then": [{"put": "a"}]}', "a put needs a value"),
        (b'{"then": [{"delete": "a", "prefix": "no"}]}', "prefix must be true or false"),
        (b'{"then": [{"delete": "a", "get": "b"}]}', "'get' is not expected"),
        (b'{"else": [{"get": "a"}, {"getBase64": "?"}]}', r"else\[1\]"),
    ],
)
def test_a_malformed_transaction_is_refused(document: bytes, message: str) -> None:
    with pytest.raises(CommandFailed, match=message):
        parse_transaction(document)
