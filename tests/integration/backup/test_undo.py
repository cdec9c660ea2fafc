"""`slkv diff` and `slkv undo`."""

import asyncio
import json
import os
import pty
import re
import signal
import subprocess
import urllib.request
from base64 import b64decode, b64encode
from collections import Counter
from datetime import datetime

import pytest

from sharedlogkv.cli.errors import ExitStatus, Signalled
from sharedlogkv.cli.past.differences import Difference
from sharedlogkv.cli.plans import receipt
from sharedlogkv.cli.plans.lock import PlanLock
from sharedlogkv.cli.plans.plan import Plan
from sharedlogkv.cli.plans.receipt import Receipt
from sharedlogkv.cli.plans.writes import Writer
from sharedlogkv.cli.terminal.signals import raise_signalled
from sharedlogkv.client import NO_VERSION, Item
from sharedlogkv.client.plans import PreparedWrite
from sharedlogkv_replica.core.writes.transactions import RaiseRevision, Transaction
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.cli import build_environ
from tests.support.replica.contents import fill, read_values, take_moment, with_store
from tests.support.replica.times import strip_times
from tests.support.waiting import wait_until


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
        assert strip_times(result.output).splitlines() == lines
        assert f"from revision {first} to {second}: 1 created, 1 changed, 1 deleted" in result.notes
    output = strip_times(slkv(url, "diff", "--from", first, "-o", "json").output)
    documents = [json.loads(line) for line in output.splitlines()]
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
    assert re.search(r"~ app/changed   new -> old   \(revision 6, .* ago\)\n- app/created", result.output)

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
    assert b"'key/0000200': it or its lease has changed since the plan" in notes
    assert read_values(url) == {f"key/{number:07}": b"newer" if number == 200 else b"old" for number in range(300)}


def test_an_undo_with_an_end_keeps_the_later_changes(start_store, slkv):
    url = start_store().url
    first, second = with_store(url, write_first), with_store(url, make_mistake)
    for key in ("app/created", "app/rewritten"):
        last = with_store(url, lambda store, key=key: store.put(key, "later")).revision
    words = "undo", "--all", "--to", first, "--until", second, "--yes"
    assert f"Wrote 3 keys. Before that, the revision was {last}." in slkv(url, *words).output
    assert read_left_out(slkv(url, *words, "-o", "json")) == dict.fromkeys(
        ("app/created", "app/rewritten"), "changed-later"
    )
    assert "! app/created   left out: it has changed after --until" in slkv(url, *words).output
    assert read_values(url) == {
        "app/changed": b"old",
        "app/created": b"later",
        "app/deleted": b"old",
        "app/rewritten": b"later",
        "other": b"old",
    }


def read_items(url):
    return {item.key: item for item in with_store(url, lambda store: store.list(consistency="linearizable"))}


def read_left_out(result):
    return {each["key"]: each["reason"] for each in result.json()["leftOut"]}


async def change_leased_keys(store):
    live, ended = await store.leases.grant(600), await store.leases.grant(600)
    for key in ("taken", "lasting"):
        await store.put(key, "old")
    for key in ("deleted", "same lease"):
        await store.put(key, "old", lease=live.id)
    await store.put("own ttl", "old", ttl_seconds=30 * 86400)
    revision = (await store.put("expired", "old", lease=ended.id)).revision
    for key in ("deleted", "own ttl"):
        await store.delete(key)
    await store.leases.revoke(ended.id)
    for key in ("registered", "taken", "same lease"):
        await store.put(key, "new", lease=live.id)
    for key in ("lasting", "simple lock"):
        await store.put(key, "new", ttl_seconds=600)
    return revision, live.id


def test_an_undo_takes_back_an_overwrite_with_a_ttl_and_names_the_keys_that_may_be_locks(start_store, slkv):
    url = start_store().url
    revision, lease = with_store(url, change_leased_keys)
    result = slkv(url, "undo", "--all", "--to", revision, "--yes", "-o", "json")
    left_out = {"deleted": "was-leased", "expired": "lease-ended", "own ttl": "was-leased"}
    left_out |= dict.fromkeys(("registered", "simple lock", "taken"), "leased")
    assert read_left_out(result) == left_out
    assert (result.json()["written"], result.json()["leased"]) == (2, 6)
    items = read_items(url)
    assert [(items[key].value, items[key].lease) for key in ("lasting", "same lease")] == [
        (b"old", None),
        (b"old", lease),
    ]
    assert items.keys() == {"lasting", "same lease", "registered", "simple lock", "taken"}
    output = slkv(url, "undo", "--all", "--to", revision).output
    assert "Nothing to undo" not in output
    assert [line[2:].split("   left out: ")[0] for line in output.splitlines() if line[0] == "!"] == list(left_out)


def test_with_leases_a_key_comes_back_with_its_live_lease_or_the_rest_of_its_own_time(start_store, slkv):
    url = start_store().url
    revision, lease = with_store(url, change_leased_keys)
    result = slkv(url, "undo", "--all", "--to", revision, "--yes", "--with-leases", "-o", "json")
    assert read_left_out(result) == {"expired": "lease-ended"}
    assert "if this was a released lock, it is held again" in result.notes
    assert read_values(url) == dict.fromkeys(("deleted", "lasting", "own ttl", "same lease", "taken"), b"old")
    items = read_items(url)
    assert (items["deleted"].lease, items["taken"].lease) == (lease, None)
    assert 29 * 86400 < with_store(url, lambda store: store.leases.get(items["own ttl"].lease)).ttl_seconds < 30 * 86400


@pytest.mark.parametrize(("is_released", "value"), [(False, b"first"), (True, b"second")])
def test_an_overwritten_key_returns_to_its_lease_unless_it_was_released_in_between(
    start_store, slkv, is_released, value
):
    async def overwrite(store):
        revision = (await store.put("lock", "first", lease=(await store.leases.grant(600)).id)).revision
        if is_released:
            await store.delete("lock")
        await store.put("lock", "second")
        return revision

    url = start_store().url
    slkv(url, "undo", "--all", "--to", with_store(url, overwrite), "--yes")
    assert read_values(url) == {"lock": value}


def test_the_past_of_a_prefix_tells_nothing_about_the_leases_of_other_keys(start_store):
    url = start_store().url
    own, _, last = (with_store(url, lambda store, key=key: store.put(key, "", ttl_seconds=600)) for key in "abc")
    with urllib.request.urlopen(f"{url}/v1/past?prefix=a&at={last.revision}") as answer:
        lines = [json.loads(line) for line in answer]
    assert [each["id"] for line in lines for each in line.get("expiries", []) + line.get("leases", [])] == [own.lease]


def call_etcd(service, path, **request):
    """Call etcd's API through its JSON gateway."""
    encoded = {name: b64encode(each).decode() if isinstance(each, bytes) else each for name, each in request.items()}
    url = f"http://127.0.0.1:{service.etcd.port}/v3/{path}"
    with urllib.request.urlopen(url, json.dumps(encoded).encode(), timeout=60) as answer:
        return json.load(answer)


@pytest.mark.parametrize("options", [(), ("--with-leases",)])
def test_no_undo_revives_or_takes_away_a_lock_or_a_leadership(start_store, slkv, options):
    url, service = start_store(has_etcd_port=True)
    first, second = (call_etcd(service, "lease/grant", ID=number, TTL=600)["ID"] for number in (-77, 0xABC))
    released = b64decode(call_etcd(service, "lock/lock", name=b"app/lock", lease=first)["key"])
    leader = call_etcd(service, "election/campaign", name=b"app/leader", lease=first, value=b"old")["leader"]
    revision = fill(url, 1)
    call_etcd(service, "lock/unlock", key=released)
    call_etcd(service, "lock/lock", name=b"app/lock", lease=second)
    call_etcd(service, "election/proclaim", leader=leader, value=b"new")

    async def undo_while_locked(store):
        async with store.lock("app/job", ttl_seconds=600):
            before = await store.list()
            words = "undo", "--prefix=app/", "--to", revision, "--yes", "-o", "json", *options
            result = await asyncio.to_thread(run_slkv, url, *words)
            assert (await store.list(consistency="linearizable")).items == before.items
            return json.loads(result.stdout)

    assert [each["reason"] for each in with_store(url, undo_while_locked)["leftOut"]] == ["lock"] * 4


def run_slkv(url, *words):
    command = ["slkv", *map(str, words)]
    return subprocess.run(command, env=build_environ(SLKV_URL=url), capture_output=True, timeout=120, check=True)


ODD_KEYS = [b".", b"..", b"a//b", b"a/../b", b"\x00", b"a\x00b", b"\xff\xfe", b"%2F?#", b" ", b"\xff" * 4096]


@pytest.mark.parametrize("history_bytes", [64 << 20, 1], ids=["from the history", "from the log"])
def test_all_that_etcds_api_has_accepted_comes_back(start_store, slkv, history_bytes):
    url, service = start_store(has_etcd_port=True, history_bytes=history_bytes)
    with_store(url, lambda store: store.put("first", "1"))
    service.work.get_loop().call_soon_threadsafe(service.replica.write, Transaction((RaiseRevision((1 << 52) - 5),)))
    wait_until(lambda: service.replica.revision >= (1 << 52) - 5, what="the revision is raised", timeout_seconds=60)
    lease = call_etcd(service, "lease/grant", ID=-(1 << 63), TTL=9_000_000_000)["ID"]
    call_etcd(service, "kv/put", key=b"leased", value=b"1", lease=lease)
    for key in ODD_KEYS:
        call_etcd(service, "kv/put", key=key, value=b"")
    for key in (b"..", b"\xff" * 4096):
        revision = call_etcd(service, "kv/put", key=key, value=b"\xff" * ((3 << 19) - 5000))["header"]["revision"]
    expected = {key: (item.value, item.lease) for key, item in read_items(url).items()}
    call_etcd(service, "kv/deleterange", key=b"\x00", range_end=b"\x00")
    call_etcd(service, "kv/put", key=b"..", value=b"new")
    call_etcd(service, "kv/put", key=b"./\xfe", value=b"new")

    assert len(slkv(url, "diff", "--from", revision).output.splitlines()) == len(expected) + 1
    assert slkv(url, "undo", "--all", "--to", revision, "--yes", "--with-leases", "-o", "json").json()["leftOut"] == []
    assert {key: (item.value, item.lease) for key, item in read_items(url).items()} == expected


def test_a_value_above_the_present_limit_is_named_and_the_other_keys_come_back(start_store, slkv):
    url, service = start_store()
    with_store(url, lambda store: store.put("a", bytes(100_000)))
    revision = fill(url, 1)
    with_store(url, lambda store: store.delete_in_parts(""))
    service.broker.batch_limit_bytes = 50_000
    result = slkv(url, "undo", "--all", "--to", revision, "--yes", "-o", "json")
    assert result.status == ExitStatus.CONDITION_FAILED
    assert json.loads(result.output)["leftOut"] == [{"key": "a", "reason": "too-large"}]
    assert list(read_values(url)) == ["key/0000000"]


def test_a_foreign_record_that_has_no_version_in_the_plan_is_taken_back(start_store):
    url = start_store().url
    fill(url, 1, value="foreign")  # the leader has rewritten it since the plan
    write = Difference(b"key/0000000", Item("key/0000000", b"foreign", NO_VERSION), Item("key/0000000", b"old", 2))

    async def plan_and_write(store):
        with Plan() as plan:
            plan.add(write)
            async with PlanLock(store) as lock:
                writer = Writer(store, plan, Receipt(store), lock, limit_bytes=None)
                await writer.write(stops_early=False, has_waited=False)

    with_store(url, plan_and_write)
    assert read_values(url) == {"key/0000000": b"old"}


def test_a_plan_shows_every_deletion_and_change_and_the_age_of_its_moment(start_store, slkv):
    url = start_store().url
    fill(url, 30, prefix="changed/"), fill(url, 30, prefix="deleted/")
    moment = take_moment()
    fill(url, 30, prefix="changed/", value="new"), fill(url, 30, prefix="created/")
    with_store(url, lambda store: store.delete_in_parts("deleted/"))
    before, result = read_values(url), slkv(url, "undo", "--all", "--to", moment, "--dry-run")
    assert (result.status, read_values(url)) == (0, before)
    assert Counter(line[0] for line in result.output.splitlines()[1:-1]) == {"~": 30, "-": 30, "+": 30}
    asking = slkv(url, "undo", "--all", "--to", moment).output
    assert Counter(line[0] for line in asking.splitlines()[1:-1]) == {"~": 30, "-": 30, "+": 21}
    assert re.search(r":\d\d \w+, \d+[sm] ago\):\n", result.output)


def test_diff_undo_and_history_show_a_change_deep_in_a_long_value(start_store, slkv):
    url = start_store().url
    first, _ = (with_store(url, lambda store, ms=ms: store.put("a", f"{'x ' * 99}{ms}")) for ms in (73519, 28046))
    for words in (("diff", "--from", first.revision), ("undo", "--all", "--to", first.revision), ("history", "a")):
        assert sorted(re.findall(r"\d{5}", slkv(url, *words).output)) == ["28046", "73519"]


def test_a_prefix_without_keys_and_swapped_moments_are_pointed_out(start_store, slkv):
    url = start_store().url
    first, second = with_store(url, write_first), with_store(url, make_mistake)
    message = f"no key begins with 'app/*' at revision {first} or {second}; "
    assert message in slkv(url, "undo", "--prefix=app/*", "--to", first).output
    assert message in slkv(url, "diff", "--prefix=app/*", "--from", first).notes
    assert "--from is later than --to" in slkv(url, "diff", "--from", second, "--to", first).notes
    assert slkv(url, "diff", "--prefix=app/rew", "--from", first).notes.count("slkv: ") == 1


def test_an_undo_to_a_store_without_keys_warns_and_only_a_moment_before_the_store_needs_an_option(start_store, slkv):
    url = start_store().url
    moment = take_moment()
    for words in (("--all", "--to", moment), ("--all", "--to", 1), ("--prefix=key/", "--to", 0)):
        fill(url, 2)
        result = slkv(url, "undo", *words, "--yes")
        assert (result.status, read_values(url)) == (0, {})
        assert "None of these keys existed" in result.output
    assert "a number alone is a revision" in result.notes
    fill(url, 2)
    assert slkv(url, "undo", "--all", "--to=2001-01-01T00:00:00Z", "--yes").status != 0
    assert len(read_values(url)) == 2
    assert (slkv(url, "undo", "--all", "--to", moment, "--yes", "--allow-empty").status, read_values(url)) == (0, {})


def test_a_left_out_key_fails_an_undo_that_names_it_or_its_revision(start_store, slkv):
    url = start_store().url
    first, last = (with_store(url, lambda store, each=each: store.put("a", each, ttl_seconds=600)) for each in "12")
    for words in (("a",), ("a", "--to", first.revision), ("--revision", last.revision), ("--revision", first.revision)):
        assert [slkv(url, "undo", *words, option).status for option in ("-y", "--dry-run")] == [4, 0]
    unnamed = slkv(url, "undo", "--all", "--to", first.revision, "-y")
    assert (unnamed.status, "warning: left out 1 key" in unnamed.notes) == (0, True)


def test_a_prefix_that_reaches_into_another_folder_gets_a_warning(start_store, slkv):
    url = start_store().url
    fill(url, 1, prefix="app/"), fill(url, 1, prefix="app-prod/")
    assert "also covers 'app-prod/0000000'" in slkv(url, "undo", "--prefix=app", "--to=1").notes
    for prefix in ("app/", "app-", "app-prod", "app/00"):
        assert "also covers" not in slkv(url, "undo", "--prefix", prefix, "--to=1").notes


def test_after_the_same_value_twice_an_undo_names_the_way_to_the_value_before(start_store, slkv):
    url = start_store().url
    for value in ("first", "good", "bad", "bad", "bad"):
        fill(url, 1, value=value)
    words = slkv(url, "undo", "key/0000000").output.partition("For the value before: slkv ")[2].split()
    assert (slkv(url, *words, "-y").status, read_values(url)) == (0, {"key/0000000": b"good"})


@pytest.mark.parametrize("answers", [True, False])
def test_an_interrupted_undo_names_the_revision_of_its_write_or_its_doubt(
    start_store, slkv, monkeypatch, capfd, answers
):
    async def hang(*_):
        await asyncio.Event().wait()

    async def interrupt(write, store):
        await send(write, store)
        monkeypatch.setattr(PreparedWrite, "send", send if answers else hang)
        asyncio.get_running_loop().call_soon(raise_signalled, signal.SIGTERM)
        await hang()

    url, send = start_store().url, PreparedWrite.send
    revision, last = fill(url, 1, value="old"), fill(url, 1, value="new")
    monkeypatch.setattr(PreparedWrite, "send", interrupt)
    monkeypatch.setattr(receipt, "SETTLE_SECONDS", 60 if answers else 0.01)
    with pytest.raises(Signalled):
        slkv(url, "undo", "--all", "--to", revision, "--yes")
    command = f"`slkv undo --all --revision {last + 1}`" if answers else f"`history --from {last}`"
    assert command in capfd.readouterr().err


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
