"""The choice of a backup in a folder, and the retention."""

import argparse
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from sharedlogkv.cli.argument_types import parse_keep_for
from sharedlogkv.cli.backup.catalog import Backup, NameParts, build_name, choose_backup, find_store_id
from sharedlogkv.cli.backup.header import EventualSource, Header, Origin
from sharedlogkv.cli.backup.retention import select_expired
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.points import format_moment

START = datetime(2026, 3, 1, tzinfo=UTC)
DAY = 86_400
RESTORED = 10**15


def day(number):
    return START + timedelta(days=number)


def backup(store, revision, *, on=0, keys=10, name="", origin=None, **members):
    time = format_moment(day(on))
    header = Header(revision, time, keys)
    if store:
        restored_from = origin and Origin(origin.header.store, origin.header.id, origin.header.revision)
        own = {"id": f"{revision % 10**4:04}{on:04}{store}", "store_time": time, "restored_from": restored_from}
        header = replace(header, store=store, store_name=name, **own | members)
    return Backup(build_name(header), header, modified=day(on))


def expired(backups, *, count=None, days=None):
    return select_expired(backups[:-1], backups[-1], keep_count=count, keep_seconds=days and days * DAY)


def refusal(backups, **wishes):
    with pytest.raises(CommandFailed) as raised:
        choose_backup(backups, **wishes)
    return raised.value


@pytest.mark.parametrize(("count", "days", "kept"), [(1, None, 1), (3, None, 3), (None, 1, 2), (3, 1, 3), (2, 3, 4)])
def test_a_backup_stays_if_either_rule_keeps_it(count, days, kept):
    backups = [backup("a", number, on=number) for number in range(6)]
    assert expired(backups, count=count, days=days) == (backups[:-kept], [])


def test_the_retention_spares_newer_renamed_and_other_stores_backups():
    old, new = backup("a", 1, on=9), backup("a", 5, on=1)
    spared = [backup("a", 6), backup("b", 2), backup("", 2), replace(old, name="before-upgrade.slkv.gz")]
    assert expired([*spared, old, new], count=1).expired == [old]


@pytest.mark.parametrize("clock", ["time", "store_time", "modified"])
def test_one_clock_that_has_not_jumped_keeps_a_backup(clock):
    old, new = backup("a", 1), backup("a", 2, on=400)
    if clock == "modified":
        new = replace(new, modified=day(1))
    else:
        new = replace(new, header=replace(new.header, **{clock: format_moment(day(1))}))
    deleted, [warning] = expired([old, new], days=30)
    assert (deleted, "clocks" in warning) == ([], True)


@pytest.mark.parametrize(
    ("keys", "kept"), [((9, 10, 0, 0), [10]), ((1000, 10, 0), [1000, 10]), ((10, 5, 5), [10]), ((10, 7, 4, 3), [10])]
)
def test_the_last_backup_before_each_large_loss_stays(keys, kept):
    backups = [backup("a", number, keys=count) for number, count in enumerate(keys)]
    deleted, warnings = expired(backups, count=1)
    assert ([each.header.expected_keys for each in backups[:-1] if each not in deleted], len(warnings)) == (
        kept,
        len(kept),
    )


def test_only_adopted_backups_without_a_store_expire():
    ancestor, adopted, later = backup("", 7), backup("", RESTORED + 1), backup("", RESTORED + 3)
    new = backup("a", RESTORED + 9, adopted_revision=RESTORED + 2)
    assert expired([ancestor, adopted, later, new], count=1).expired == [adopted]
    assert choose_backup([ancestor, adopted, new]) == new
    assert refusal([adopted, later, new]).status is ExitStatus.CONDITION_FAILED


def test_neither_a_clock_nor_a_name_makes_a_backup_the_newest():
    newest = replace(backup("a", 5, sequence=3), name="0.slkv.gz")
    assert choose_backup([backup("a", 4, on=900), newest, backup("a", 5, on=901, sequence=2)]) == newest


def test_a_restored_store_continues_its_original_until_that_takes_another_backup():
    first = backup("a", 5)
    second = backup("b", RESTORED, origin=first)
    third = backup("c", 2 * RESTORED, origin=second)
    assert choose_backup([first, second, third]) == third
    error = refusal([first, second, later := backup("a", 5, on=1)])
    assert (error.status, "a (no name" in str(error), "b (no name" in str(error)) == (4, True, True)
    assert choose_backup([first, second, later], store="a") == later


def test_a_store_that_was_taken_over_under_its_name_is_continued():
    before = backup("a", 5, name="c/n/s")
    assert choose_backup([before, moved := backup("b", RESTORED, name="c/n/s", taken_over_from="a")]) == moved
    assert refusal([before, backup("b", RESTORED, name="c/n/clone", taken_over_from="a")])
    assert refusal([before, moved, backup("a", 6, name="c/n/s", on=1)])


@pytest.mark.parametrize("target", ["one/shop/invoices", "two/shop/invoices"])
def test_the_name_of_the_target_tells_the_original_from_its_drill(target):
    original = backup("a", 5, name="one/shop/invoices")
    backups = [original, drill := backup("b", RESTORED, name="one/shop/drill", origin=original)]
    assert choose_backup(backups, target_name=target) == original
    assert refusal(backups, target_name="one/shop/other").status is ExitStatus.CONDITION_FAILED
    assert [choose_backup(backups, store=name) for name in ("invoices", "shop/drill")] == [original, drill]
    assert refusal(backups, store="voices").status is ExitStatus.NOT_FOUND


def test_a_store_that_returns_to_its_first_cluster_does_not_get_its_outdated_backup():
    first = backup("a", 5, name="one/shop/invoices")
    backups = [first, moved := backup("b", RESTORED, name="two/shop/invoices", origin=first)]
    assert choose_backup(backups, target_name="two/shop/invoices") == moved
    for later in (
        backup("c", 2 * RESTORED, name="two/shop/invoices", origin=moved),
        backup("a", 6, name="one/shop/invoices"),
    ):
        backups.append(later)
        assert refusal(backups, target_name="one/shop/invoices").status is ExitStatus.CONDITION_FAILED


def test_the_last_backup_before_a_moment_may_be_of_an_ancestor_but_of_no_stranger():
    line = [backup("a", 1, on=2), backup("a", 2, on=4)]
    line.append(backup("b", RESTORED, on=6, origin=line[1]))
    backups = [*line, backup("c", 9, on=0), backup("a", 3, on=5)]
    assert [choose_backup(backups, store="b", before=day(number)) for number in (3, 6, 7)] == line
    assert choose_backup(backups, store="b", before=2) == line[0]
    assert refusal(backups, store="b", before=day(1)).status is ExitStatus.NOT_FOUND


def test_a_backup_is_before_a_moment_only_by_both_clocks():
    good, late = backup("a", 1), backup("a", 2, store_time=format_moment(day(5)))
    assert choose_backup([good, late], before=day(3)) == good


def test_a_store_below_its_own_backup_goes_on_under_another_id():
    backups = [backup("a", 100)]
    assert [find_store_id(backups, "a", revision) for revision in (100, None, 99)] == ["a", "a", "a.2"]
    backups.append(backup("a.2", 50))
    assert [find_store_id(backups, "a", revision) for revision in (500, 49)] == ["a.2", "a.3"]


def test_a_name_tells_its_revision_and_store():
    names = [backup("0123456789abcdef.2", 7).name, backup("", 7).name, "notes.slkv.gz"]
    time = "20260301T000000Z"
    assert list(map(NameParts.parse, names)) == [(7, "0123456789abcdef.2", time), (7, "", time), None]


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("90s", 90),
        ("604800", 7 * DAY),
        ("1440m", DAY),
        ("7min", 420),
        ("30mins", 1800),
        ("1h30m", 5400),
        ("30 days", 30 * DAY),
        ("4w", 28 * DAY),
        ("1y", 366 * DAY),
    ],
)
def test_a_retention_has_a_unit(text, seconds):
    assert parse_keep_for(text) == (seconds, "")


@pytest.mark.parametrize(
    "text", ["30", "9999", "120m", "1200M", "6m2w", "1m 15d", " 0", "1.5", "1e3", "7m", "7M", "7 m", "6ms"]
)
def test_a_bare_number_and_a_lone_m_are_ambiguous(text):
    assert "write" in parse_keep_for(text).ambiguity


@pytest.mark.parametrize("text", ["", "-3d", "+30", "3_0", "inf", "soon"])
def test_other_retentions_are_refused(text):
    with pytest.raises(argparse.ArgumentTypeError, match="30d"):
        parse_keep_for(text)


@pytest.mark.parametrize(
    ("revision", "is_complete", "is_chosen"), [(4, True, False), (5, True, False), (6, True, True), (6, False, False)]
)
def test_an_eventual_backup_is_the_newest_only_if_it_is_complete_and_has_later_writes(revision, is_complete, is_chosen):
    usual, eventual = backup("a", 5), backup("a", revision, on=1, eventual=EventualSource("pod", is_complete))
    assert choose_backup([usual, eventual]) == (eventual if is_chosen else usual)
    assert choose_backup([eventual]) == eventual
    assert NameParts.parse(eventual.name)[:2] == (revision, "a")


def test_an_eventual_backup_neither_expires_nor_counts_for_the_retention():
    backups = [backup("a", 1), backup("a", 2, eventual=EventualSource("pod", is_complete=True)), backup("a", 3)]
    assert expired(backups, count=2).expired == []
    assert expired(backups, count=1).expired == backups[:1]


def test_a_rescued_store_continues_the_original_although_its_file_is_not_in_the_folder():
    scheduled, file = backup("a", 5, name="shop"), backup("a", 9, on=1, name="shop")
    rescued = backup("b", RESTORED, on=2, name="shop", origin=file)
    assert choose_backup([scheduled, rescued]) == rescued
    assert choose_backup([scheduled, rescued], before=day(1)) == scheduled
    assert "several stores" in str(refusal([backup("a", 10, on=1, name="shop"), rescued]))


def test_a_replica_that_names_no_store_deletes_only_the_nameless_backups_of_its_history():
    backups = [backup("", 1), backup("a", RESTORED), backup("", RESTORED + 1), backup("", RESTORED + 2)]
    assert expired(backups, count=1).expired == [backups[2]]


@pytest.mark.parametrize(("revision", "keys", "likely"), [(6, 1, "b"), (5, 1, "b"), (4, 1, None), (6, 0, None)])
def test_the_latest_of_several_stores_is_likely_unless_it_is_behind_or_empty(revision, keys, likely):
    assert refusal([backup("a", 5), backup("b", revision, on=1, keys=keys)]).likely_store == likely


def test_a_store_with_another_name_is_likely_only_if_it_descends_from_the_others():
    shop = backup("a", 5, name="shop")
    assert refusal([shop, backup("b", 9, on=1, name="staging")]).likely_store is None
    assert refusal([shop, backup("b", RESTORED, on=1, name="shop-2", origin=shop)]).likely_store == "b"


def test_a_drill_that_runs_beside_its_original_is_not_likely():
    originals = [backup("a", 5), backup("a", 6, on=2)]
    drills = [backup("b", RESTORED, on=on, origin=originals[0]) for on in (1, 3)]
    assert refusal(originals + drills).likely_store is None
