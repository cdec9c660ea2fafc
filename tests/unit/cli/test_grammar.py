"""All commands take a key or a prefix in the same ways."""

import pytest

from sharedlogkv.cli.arguments import parse_arguments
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
        assert parse_arguments([name, *words], {}, is_plugin=False).prefix == b"p/", form
        assert parse_arguments([name, "shop", *words], {}, is_plugin=True).prefix == b"p/", form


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
