"""`slkv diff` and `slkv undo`."""

import json
import os
import pty
import subprocess
import time
from datetime import UTC, datetime

import pytest

from sharedlogkv.cli.errors import ExitStatus
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.cli import build_environ
from tests.support.replica.contents import fill, with_store


def read_values(url):
    return {item.key: item.value for item in with_store(url, lambda store: store.list(consistency="linearizable"))}


def take_moment():
    """Return a moment after all earlier writes and before all later ones. The log counts whole milliseconds."""
    moment = datetime.now(UTC)
    while time.time() < moment.timestamp() + 0.002:
        pass
    return moment.isoformat()


async def write_first(store):
    for key in ("app/changed", "app/deleted", "app/rewritten", "other"):
        written = await store.put(key, "old")
    return written.revision


async def make_mistake(store):
    await store.put("app/changed", "new")
    await store.put("app/created", b"\xff")
    await store.delete("app/deleted")
    await store.put("app/rewritten", "old")
    return (await store.put("other", "new")).revision


@pytest.mark.parametrize("history_bytes", [1 << 20, 1], ids=["from the history", "from the log"])
def test_a_diff_lists_the_keys_whose_values_differ(start_store, slkv, history_bytes):
    url = start_store(history_bytes=history_bytes).url
    first, moment, second = with_store(url, write_first), take_moment(), with_store(url, make_mistake)
    fill(url, 1, prefix="app/later")
    lines = ["~ app/changed   old -> new", r"+ app/created   \xff", "- app/deleted   old"]
    for start in (first, moment):
        result = slkv(url, "diff", "--prefix", "app/", "--from", start, "--to", second)
        assert result.output.splitlines() == lines
        assert f"from revision {first} to {second}: 1 created, 1 changed, 1 deleted" in result.notes
    documents = [json.loads(line) for line in slkv(url, "diff", "--from", first, "-o", "json").output.splitlines()]
    assert [each["key"] for each in documents] == [
        "app/changed",
        "app/created",
        "app/deleted",
        "app/later0000000",
        "other",
    ]
    before = {"key": "app/deleted", "value": "old", "version": 3}
    assert documents[2] == {"type": "deleted", "key": "app/deleted", "before": before, "after": None}


def test_an_undo_writes_nothing_without_consent_and_then_only_its_prefix(start_store, slkv):
    url = start_store().url
    with_store(url, write_first)
    moment, old = take_moment(), read_values(url)
    revision, mistaken = with_store(url, make_mistake), read_values(url)

    result = slkv(url, "undo", "--prefix", "app/", "--to", moment)
    assert (result.status, read_values(url)) == (ExitStatus.USAGE, mistaken)
    assert "~ app/changed   new -> old\n- app/created" in result.output

    done = slkv(url, "undo", "--prefix", "app/", "--to", moment, "--yes", "-o", "json").json()
    assert (done["written"], done["planRevision"]) == (3, revision)
    assert read_values(url) == old | {"other": b"new"}
    assert with_store(url, lambda store: store.get("app/deleted")).version == revision + 1
    assert "Nothing to undo" in slkv(url, "undo", "--prefix", "app/", "--to", moment).output


def test_a_key_that_changes_while_the_user_reads_the_plan_is_not_overwritten(start_store):
    url = start_store().url
    revision = fill(url, 300, value="old")
    with_store(url, lambda store: store.delete_in_parts("key/"))
    keyboard, terminal = pty.openpty()
    words, pipe = ["slkv", "undo", "--prefix=key/", f"--to={revision}"], subprocess.PIPE
    with subprocess.Popen(words, env=build_environ(SLKV_URL=url), stdin=terminal, stdout=pipe, stderr=pipe) as process:
        assert next(line for line in process.stdout if line.startswith(b"Keys:")).startswith(b"Keys: 300 to create")
        with_store(url, lambda store: store.put("key/0000200", "newer"))
        os.write(keyboard, b"y\n")
        _, notes = process.communicate(timeout=60)
    os.close(keyboard)
    os.close(terminal)
    assert process.returncode == ExitStatus.CONDITION_FAILED
    assert b"'key/0000200' or its lease has changed since the plan" in notes
    assert read_values(url) == {f"key/{number:07}": b"newer" if number == 200 else b"old" for number in range(300)}


def test_an_undo_with_an_end_keeps_the_later_changes(start_store, slkv):
    url = start_store().url
    first, second = with_store(url, write_first), with_store(url, make_mistake)
    for key in ("app/created", "app/rewritten"):
        last = with_store(url, lambda store, key=key: store.put(key, "later")).revision
    words = "undo", "--all", "--to", first, "--until", second, "--yes"
    assert f"Wrote 3 keys. Before that, the revision was {last}." in slkv(url, *words).output
    assert "Nothing to undo" in slkv(url, *words).output
    assert read_values(url) == {
        "app/changed": b"old",
        "app/created": b"later",
        "app/deleted": b"old",
        "app/rewritten": b"later",
        "other": b"old",
    }


def test_an_undo_neither_revives_an_ended_lease_nor_takes_a_key_from_a_live_one(start_store, slkv):
    async def change(store):
        live, ended = await store.leases.grant(600), await store.leases.grant(600)
        await store.put("deleted", "value", lease=live.id)
        await store.put("taken", "value")
        revision = (await store.put("expired", "value", lease=ended.id)).revision
        await store.delete("deleted")
        await store.leases.revoke(ended.id)
        await store.put("lock", "value", lease=live.id)
        await store.put("taken", "by another client", lease=live.id)
        return revision, live.id

    url = start_store().url
    revision, lease = with_store(url, change)
    done = slkv(url, "undo", "--all", "--to", revision, "--yes", "-o", "json").json()
    assert (done["written"], done["leased"]) == (1, 3)
    assert {item.key: item.lease for item in with_store(url, lambda store: store.list())} == {
        "deleted": lease,
        "lock": lease,
        "taken": lease,
    }


def test_values_of_the_largest_size_come_back(start_store, slkv):
    url = start_store().url
    for key in ("a", "b"):
        revision = with_store(url, lambda store, key=key: store.put(key, bytes(1 << 20))).revision
    with_store(url, lambda store: store.delete_in_parts(""))
    assert slkv(url, "undo", "--all", "--to", revision, "--yes").status == 0
    assert read_values(url) == dict.fromkeys("ab", bytes(1 << 20))


def test_a_compacted_moment_gets_an_error_that_names_the_oldest_one(start_store, slkv):
    url, service = start_store(history_bytes=1)
    revision, moment = with_store(url, write_first), take_moment()
    with_store(url, make_mistake)
    mistaken, compacted_at = read_values(url), take_moment()
    service.broker.compaction_lag_seconds = 0
    service.broker.compact()
    service.broker.compaction_lag_seconds = 600
    for point in (moment, revision):
        result = slkv(url, "undo", "--all", "--to", point, "--yes")
        assert (result.status, read_values(url)) == (ExitStatus.HISTORY_GONE, mistaken)
        oldest = result.notes.split("the oldest moment that the log has now is ")[1].strip()
        assert datetime.fromisoformat(moment) < datetime.fromisoformat(oldest) < datetime.fromisoformat(compacted_at)
    assert "0 created, 0 changed, 0 deleted" in slkv(url, "diff", "--from", oldest).notes


def test_a_user_reaches_the_past_of_its_own_prefix_only(start_store, slkv):
    users = build_user("app", "read", "write", prefix="app/"), build_user("admin", "admin")
    url = start_store(policy=build_policy(*users)).url
    revision, moment = with_store(url, write_first, bearer_token=token_of("admin")), take_moment()
    with_store(url, make_mistake, bearer_token=token_of("admin"))
    for point in (revision, moment):
        assert slkv(url, "diff", "--from", point, SLKV_TOKEN=token_of("app")).status == ExitStatus.ACCESS_DENIED
        assert (
            len(slkv(url, "diff", "--prefix=app/", "--from", point, SLKV_TOKEN=token_of("app")).output.splitlines())
            == 3
        )
