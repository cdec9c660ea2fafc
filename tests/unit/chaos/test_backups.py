"""The checker of the chaos run finds a backup that differs from the topic."""

import pytest

from sharedlogkv.cli.backup.file_format import BackupWriter
from sharedlogkv.cli.backup.header import Header
from tests.chaos.backups import check_backup
from tests.chaos.robustness.topic import TopicHistory

A = {"key": "g.a", "value": "second", "version": 3, "created": 2, "writes": 2}
B = {"key": "g.b", "value": "later", "version": 4}


def check(path, records, revision, items):
    """Return the breaches of a backup with `items`, beside a topic with one batch for each (key, value, `slkv-rev`)."""
    topic = TopicHistory()
    for key, value, rev in records:
        topic.add_batch_header(int(rev.split()[0]))
        topic.add_record(0, key, value, rev, read_at=0)
    with path.open("wb") as file:
        writer = BackupWriter(file.write, Header(revision, "", 1))
        writer.add_page("items", items)
        writer.finish()
    return check_backup(path, topic)


@pytest.mark.parametrize(
    ("items", "is_right"),
    [([A], True), ([], False), ([A, B], False), ([A | {"value": "first"}], False), ([A | {"writes": 1}], False)],
)
def test_only_the_state_at_its_revision_passes(tmp_path, items, is_right):
    records = [("g.a", "first", b"2"), ("g.a", "second", b"3 2 2"), ("g.b", "later", b"4")]
    assert (check(tmp_path / "backup", records, 3, items) == []) == is_right


def test_falling_revisions_of_unfenced_leaders_give_a_breach_and_no_crash(tmp_path):
    records = [("g.a", "first", b"2"), ("g.a", "new leader", b"5 2 2"), ("g.a", "second", b"3 2 2")]
    breaches = check(tmp_path / "backup", records, 5, [A])
    assert any("unlike the topic" in breach for breach in breaches), breaches
