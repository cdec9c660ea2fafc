"""All commands take a key or a prefix in the same ways."""

import re
from datetime import UTC, datetime

import pytest

from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.points import parse_point
from sharedlogkv.cli.scope import ALL_KEYS, Scope, as_folder

WITH_SCOPE = ["get", "del", "ls", "watch", "history", "diff --from 1", "undo --to 1"]
PREFIX = Scope(b"p/", is_prefix=True)


@pytest.mark.parametrize("command", WITH_SCOPE)
def test_a_prefix_has_the_same_forms_in_each_command(command):
    name, *options = command.split()
    for form in ("--prefix p/", "--prefix=p/", "p/ --prefix", "--prefix -o json p/", "--prefix -- p/"):
        assert parse_arguments([name, *options, *form.split()], {}, is_plugin=False).scope == PREFIX, form
        assert parse_arguments([name, "shop", *options, *form.split()], {}, is_plugin=True).scope == PREFIX, form


@pytest.mark.parametrize("line", ["import config {} --yes", "export - {}", "run {} -- ls a --prefix"])
def test_a_prefix_has_these_forms_beside_a_file_or_a_program(line):
    for form in ("--prefix p/", "--prefix=p/", "p/ --prefix"):
        name, *words = line.format(form).split()
        for store in ([], ["shop"]):
            arguments = parse_arguments([name, *store, *words], {}, is_plugin=bool(store))
            assert (arguments.prefixes if name == "run" else [arguments.prefix]) == [b"p/"], form


@pytest.mark.parametrize(
    "line",
    [
        "del --prefix shop p/",
        "watch --prefix shop p/",
        "history --prefix shop -- p/",
        "diff --prefix p/ shop --from 1",
        "undo --prefix p/ shop --to 1",
    ],
)
def test_the_store_may_follow_the_option_as_in_the_releases(line):
    arguments = parse_arguments(line.split(), {}, is_plugin=True)
    assert (arguments.store, arguments.scope) == ("shop", PREFIX)


@pytest.mark.parametrize("words", [["ls"], ["ls", ""], ["watch", "--prefix"], ["diff", "--from", "1", "--prefix", ""]])
def test_a_reading_command_takes_all_keys_without_a_name(words):
    assert parse_arguments(words, {}, is_plugin=False).scope == ALL_KEYS


@pytest.mark.parametrize(
    "words",
    [
        ["del"],
        ["del", "--prefix"],
        ["del", "--prefix="],
        ["del", "", "--prefix"],
        ["del", "a", "--prefix", "b"],
        ["undo", "--to", "1"],
        ["undo", "--to", "1", "--prefix"],
        ["undo", "--to", "1", "--prefix", ""],
        ["get"],
        ["import", "config", "--prefix", "--prune", "--yes"],
        ["import", "config", "", "--prefix"],
    ],
)
def test_a_missing_name_never_means_all_keys_for_a_change(words):
    with pytest.raises(SystemExit, match=r"^2$"):
        parse_arguments(words, {}, is_plugin=False)


def test_a_prefix_without_a_separator_does_not_cover_its_neighbours():
    assert [as_folder(each) for each in (b"app", b"app/", b"app:", b"")] == [b"app/", b"app/", b"app:", b""]


@pytest.mark.parametrize("moment", ["2026-03-01 14:05:07.412", "yesterday 2pm", "10 minutes ago"])
def test_no_part_of_a_moment_passes_for_a_key(moment, capsys):
    with pytest.raises(SystemExit, match=r"^2$"):
        parse_arguments(["undo", "--user", "bob", "--to", *moment.split()], {}, is_plugin=False)
    assert f"in quotes: '{moment}'" in capsys.readouterr().err
    assert parse_arguments(["history", "--from", moment, "14:05"], {}, is_plugin=False).scope.name == b"14:05"
    assert parse_arguments(["lock", "a", "--", "job", "--to", *moment.split()], {}, is_plugin=False).program


def test_a_name_that_matches_no_key_may_be_meant_as_a_prefix():
    assert Scope(b"app", is_prefix=False).describe_no_match().endswith("add --prefix")
    assert Scope(b"app", is_prefix=True).describe_no_match() == "no key begins with 'app'"


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("7min", 420), ("1w", 604_800), ("2 Hours 5s", 7205), ("1.5 weeks", 907_200), ("1mo", 2_678_400)],
)
def test_all_options_take_the_same_durations(text, seconds):
    put = parse_arguments(["put", "a", "1", "--ttl", text, "--timeout", text], {}, is_plugin=False)
    backup = parse_arguments(["backup", "a/", "--keep-for", text], {}, is_plugin=False)
    now = datetime.now(UTC)
    age = now - parse_point(text, now=now)
    assert {put.ttl_seconds, put.timeout_seconds, backup.keep_for.seconds, age.total_seconds()} == {seconds}


@pytest.mark.parametrize(
    ("line", "unused"),
    [
        ("export - --prefix a/ --prefix b/", ["--prefix a/"]),
        ("export - a/ --prefix --prefix=b/", ["--prefix a/"]),
        ("del --prefix=a/ --prefix b/ --prefix c/", ["--prefix a/", "--prefix b/"]),
        ("ls --revision 1 --at 2", ["--at/--revision 1"]),
        ("--url a lease --url b ls --url c", ["--url a", "--url b"]),
        ("ls --url http://me:s3cret@a --url b", ["--url http://...@a"]),
        ("serve --port 1 --port 2", ["--port 1"]),
        ("import-etcd --from a --to b --url c", ["--url"]),
        ("-o json ls -o json --keys-only --keys-only", []),
        ("restore a --identity b --identity c", []),
        ("lock a --ttl 5 -- job --ttl 6", []),
        ("kubectl -n a get shop key -n b", ["-n/--namespace a"]),
        ("kubectl -n a -n b", ["-n/--namespace a"]),
    ],
)
def test_a_warning_names_each_value_that_a_later_one_replaces(line, unused, capsys):
    parse_arguments(line.removeprefix("kubectl").split(), {}, is_plugin=line.startswith("kubectl"))
    assert re.findall("warning: (.+) is not used", capsys.readouterr().err) == unused


@pytest.mark.parametrize("words", ["--keep x", "--unknown", f"--identiy AGE-SECRET-KEY-1{'Q' * 58}", "--store a"])
def test_a_wrong_argument_gets_its_cause_first_and_shows_no_private_key(words, capsys):
    with pytest.raises(SystemExit, match=r"^2$"):
        parse_arguments(["backup", "a", *words.split()], {}, is_plugin=False)
    cause, advice = capsys.readouterr().err.splitlines()
    assert words.split()[0] in cause
    assert "QQQ" not in cause
    assert advice == "See `slkv backup --help` for the usage."


def test_completion_warns_of_an_option_for_a_store(capfd):
    for words in (["completion", "bash"], ["--url", "a", "completion", "bash"]):
        parse_arguments(words, {"SLKV_URL": "b"}, is_plugin=False)
        assert ("is not used" in capfd.readouterr().err) == ("--url" in words)
