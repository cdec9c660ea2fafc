"""`slkv history`, and the times, users and moments of `watch`, `diff`, `get` and `ls`."""

import gzip
import json
import re
import shlex
import time
import urllib.error
import urllib.request
from datetime import UTC, datetime

import pytest

from sharedlogkv.cli.errors import ExitStatus
from sharedlogkv.client import Delete, Put, Watch
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import LogUnavailable
from tests.support.log.memory import MemoryBroker
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.contents import fill, take_moment, with_store
from tests.support.replica.everyday import list_blocks
from tests.support.replica.times import LOCAL_TIME, strip_times

POLICY = build_policy(
    build_user("ann", "read", "write"),
    build_user("bob", "read", "write"),
    build_user("app", "read", prefix="app/"),
    build_user("admin", "admin"),
)
ANN, APP = ({"SLKV_TOKEN": token_of(name)} for name in ("ann", "app"))

each_source = pytest.mark.parametrize("history_bytes", [1 << 20, 1], ids=["from memory", "from the log"])


def write(url, user, key, value):
    """Put a value, or delete the key. Return the revision, and a moment right after it."""
    work = (lambda store: store.delete(key)) if value is None else (lambda store: store.put(key, value))
    return with_store(url, work, bearer_token=user and token_of(user)).revision, take_moment()


def write_story(url):
    """Return the revision and the moment of each change."""
    story = [("ann", "app/a", "1"), ("ann", "app/ab", "2"), ("bob", "app/a", "3"), ("ann", "other", "4")]
    return [write(url, *change) for change in (*story, ("bob", "app/ab", None))]


def list_rows(result):
    """Return the cells of a table after the revision, without the times."""
    assert result.status == 0, result.notes
    return [" ".join(line.split()[1:]) for line in strip_times(result.output).splitlines()[1:]]


def compact_all(broker):
    lag_seconds, broker.compaction_lag_seconds = broker.compaction_lag_seconds, 0
    broker.compact()
    broker.compaction_lag_seconds = lag_seconds


def count_scans(service, monkeypatch):
    """Return a list that grows with each scan of the log."""
    scans, scan = [], service.replica.log.scan
    monkeypatch.setattr(service.replica.log, "scan", lambda start: scans.append(1) or scan(start))
    return scans


@each_source
def test_a_history_is_selected_by_key_point_user_and_number(start_store, slkv, history_bytes):
    url = start_store(policy=POLICY, history_bytes=history_bytes).url
    began, points = datetime.fromisoformat(take_moment()), write_story(url)
    rows = ["ann put app/a 1", "ann put app/ab 2", "bob put app/a 3", "ann put other 4", "bob delete app/ab"]

    def history(*words):
        return list_rows(slkv(url, "history", *words, **ANN))

    assert history() == history("--from", "3d") == rows
    assert history("app/a") == [rows[0], rows[2]]
    assert history("--prefix", "app/") == history("app/") == [*rows[:3], rows[4]]
    assert history("--user", "bob") == [rows[2], rows[4]]
    assert history("--user", "ann", "--limit", 2) == [rows[1], rows[3]]
    for after, until in ((0, 1), (1, 0)):  # a revision and a moment
        assert history("--from", points[0][after], "--to", points[2][until]) == rows[1:3]
        result = slkv(url, "history", "--from", points[2][after], "--to", points[0][until], **ANN)
        assert (result.status, result.output) == (ExitStatus.USAGE, "")

    assert slkv(url, "history", "--from", points[2][0], "--to", "3d", **ANN).status == ExitStatus.USAGE

    document = slkv(url, "history", "app/ab", "--from", points[1][0], "-o", "json", **ANN).json()
    [change] = document["changes"]
    origin = {"time": change["time"], "user": "bob"}
    assert change == {"revision": points[4][0], **origin, "events": [{"type": "delete", "key": "app/ab", **origin}]}
    assert began < datetime.fromisoformat(change["time"]) <= datetime.fromisoformat(points[4][1])
    assert (document["from"], document["complete"]) == (points[1][0], True)
    assert document["revision"] >= points[4][0]


def test_the_log_is_read_only_if_the_memory_does_not_suffice(start_store, slkv, monkeypatch):
    url, service = start_store(history_bytes=64 << 10)
    scans = count_scans(service, monkeypatch)
    write(url, None, "a", "old")
    assert list_rows(slkv(url, "history", "a")) == ["put a old"]
    for letter in "wxyz":
        write(url, None, "filler", letter * 30_000)
    revision, moment = write(url, None, "b", "")
    write(url, None, "a", "new")
    for words in (("--from", revision), ("--from", moment), ("--limit", 1)):
        assert list_rows(slkv(url, "history", "a", *words)) == ["put a new"]
    assert slkv(url, "watch", "a", "--from", moment, "--count", 1).output.endswith("new\n")
    assert not scans
    assert list_rows(slkv(url, "history", "a")) == ["put a old", "put a new"]
    assert len(scans) == 1


@pytest.mark.parametrize(
    ("words", "values"),
    [((), "1234"), (("--from", 2), "234"), (("--limit", 1), "4"), (("--from", 2, "--limit", 1), "4")],
)
def test_the_log_supplies_the_changes_that_the_memory_drops_meanwhile(start_store, slkv, monkeypatch, words, values):
    url, service = start_store()
    for value in "1234":
        write(url, None, "a", value)
    history, take, taken = service.replica.history, Watch.__anext__, []

    async def take_one_and_forget_all(watch):
        taken.append(await take(watch))
        watch._inbox.rewind()  # as for a slow reader, the next change must come from the replica again
        history.forget_through(history.revision)
        return taken[-1]

    monkeypatch.setattr(Watch, "__anext__", take_one_and_forget_all)
    assert list_rows(slkv(url, "history", "a", *words)) == [f"put a {value}" for value in values]
    assert sum(len(change.events) for change in taken) == 1


def test_a_history_claims_no_revision_that_the_replica_lacks(start_store, slkv):
    url, huge = start_store().url, 10**30
    revision, _ = write(url, None, "a", "1")
    document = slkv(url, "history", "--to", huge, "--limit", huge, "--consistency=eventual", "-o", "json").json()
    assert (document["revision"], len(document["changes"])) == (revision, 1)


@pytest.mark.parametrize("write_mode", [WriteMode.LEADER, WriteMode.LEADERLESS])
def test_a_compacted_history_says_where_it_begins_and_names_the_last_writer(start_store, slkv, write_mode):
    age_seconds = 30 * 86400
    broker = MemoryBroker(compaction_lag_seconds=600, now_ms=lambda: int((time.time() - age_seconds) * 1000))
    url = start_store(policy=POLICY, broker=broker, history_bytes=1, write_mode=write_mode).url
    (first, _), *_ = write_story(url)
    age_seconds = 0
    recent, _ = write(url, "ann", "recent", "1")
    write(url, "ann", "recent", "2")
    broker.compact()

    result = slkv(url, "history", "app/a", **ANN)
    assert list_rows(result) == ["bob put app/a 3"]
    assert 29 <= (datetime.now().astimezone() - parse_shown_time(result.output)).days <= 30
    assert re.search(r"complete only after revision \d+ \(.* ago\): compaction", result.notes)
    document = slkv(url, "history", "-o", "json", **ANN).json()
    assert not document["complete"]
    assert first < document["from"] <= recent

    assert slkv(url, "history", "--from", document["from"], "-o", "json", **ANN).json()["complete"]
    assert slkv(url, "history", "recent", "--limit", 1, "-o", "json", **ANN).json()["complete"]
    for point in (first, "60d"):
        result = slkv(url, "history", "--from", point, **ANN)
        assert (result.status, "app/a" in result.output) == (ExitStatus.HISTORY_GONE, True)
        assert slkv(url, "watch", "--from", point, **ANN).status == ExitStatus.HISTORY_GONE


def parse_shown_time(output):
    return datetime.fromisoformat(re.search(LOCAL_TIME, output)[0]).astimezone()


def test_what_the_memory_has_beyond_the_log_is_shown_and_its_times_can_be_used(start_store, slkv):
    url, service = start_store()
    for value in "123":
        write(url, None, "a", value)
    compact_all(service.broker)
    result = slkv(url, "history", "a")
    assert (list_rows(result), result.notes) == (["put a 1", "put a 2", "put a 3"], "")
    first = re.search(LOCAL_TIME, result.output)[0]
    assert slkv(url, "get", "a", "--at", first).output == "1"
    assert slkv(url, "get", "a", "--at", "3d").status == ExitStatus.NOT_FOUND
    assert slkv(url, "undo", "a", "--to", first, "--yes").status == ExitStatus.OK
    assert slkv(url, "get", "a").output == "1"


def test_a_backup_reaches_as_far_as_an_undo(start_store, slkv, tmp_path):
    url, service = start_store(policy=POLICY)
    with_store(url, lambda store: store.put("leased", "", ttl_seconds=600), bearer_token=token_of("ann"))
    points, path = write(url, "ann", "a", "1"), tmp_path / "backup"
    assert slkv(url, "backup", path, **ANN).status == ExitStatus.OK
    expected = gzip.decompress(path.read_bytes()).splitlines()[1:-1]
    write(url, "bob", "b", "1")
    write(url, "bob", "a", "2")
    compact_all(service.broker)
    for point in points:
        result = slkv(url, "backup", path, "--at", point, "-o", "json", **ANN)
        assert (result.json()["revision"], "has the present leases" in result.notes) == (points[0], True)
        header, *pages, _ = gzip.decompress(path.read_bytes()).splitlines()
        assert (json.loads(header)["expectedKeys"], pages) == (2, expected)
    assert slkv(url, "backup", path, "--at", "3d", "--replace", "-o", "json", **ANN).json()["keys"] == 0


def test_a_restored_store_shows_the_first_user_and_time_of_each_key(start_store, slkv, tmp_path):
    source, target = start_store(policy=POLICY).url, start_store(policy=POLICY).url
    for value in ("former life", "of the target", "1", "2", "3", None):
        write(target, "ann", "app/a", value)
    write_story(source)
    write(source, "ann", "a", "5")
    admin = {"SLKV_TOKEN": token_of("admin")}
    assert slkv(source, "backup", tmp_path / "backup", **admin).status == 0
    assert slkv(target, "restore", tmp_path / "backup", **admin).status == 0
    write(target, "bob", "a", "6")

    result = slkv(target, "history", **ANN)

    assert list_rows(result)[-4:] == ["bob put app/a 3", "ann put other 4", "ann put a 5", "bob put a 6"]
    assert "restored from a backup" in result.notes
    original, restored = (slkv(url, "history", "other", "-o", "json", **ANN).json() for url in (source, target))
    assert restored["changes"] == original["changes"]


def test_a_read_only_store_has_the_history_of_other_programs_records(start_store, slkv):
    broker = MemoryBroker()
    broker.append([Entry(b"a", b"1"), Entry(b"a", b"2")])
    url = start_store(write_mode=WriteMode.READ_ONLY, broker=broker, history_bytes=1).url
    result = slkv(url, "history", "a")
    assert list_rows(result) == ["put a 1", "put a 2"]
    assert result.output.split()[:5] == ["REVISION", "TIME", "EVENT", "KEY", "VALUE"]


@each_source
def test_a_user_gets_the_changes_of_the_keys_that_it_may_read(start_store, slkv, history_bytes):
    url = start_store(policy=POLICY, history_bytes=history_bytes).url
    (_, moment), *_ = write_story(url)
    assert list_rows(slkv(url, "history", **APP)) == list_rows(slkv(url, "history", "app/", **ANN))
    assert slkv(url, "get", "app/a", "--at", moment, **APP).output == "1"
    for words in (("history",), ("get", "-o", "json"), ("get", "--at", moment), ("diff", "--from", moment)):
        assert slkv(url, *words, "other", **APP).status == ExitStatus.ACCESS_DENIED
    request = urllib.request.Request(
        f"{url}/v1/changes?key=other", headers={"Authorization": f"Bearer {token_of('app')}"}
    )
    with pytest.raises(urllib.error.HTTPError, match="403") as refusal:
        urllib.request.urlopen(request, timeout=60)
    refusal.value.close()


@each_source
def test_a_diff_names_the_last_writer_of_each_key_also_of_a_deleted_one(start_store, slkv, history_bytes):
    url = start_store(policy=POLICY, history_bytes=history_bytes).url
    points = write_story(url)
    write(url, "ann", "app/a", "later")
    first, last = points[1][1], points[4][0]

    output = slkv(url, "diff", "--from", first, "--to", last, **ANN).output
    assert strip_times(output).splitlines() == [
        "~ app/a   1 -> 3   (bob)",
        "- app/ab   2   (bob)",
        "+ other   4   (ann)",
    ]
    assert len(re.findall(LOCAL_TIME, output)) == 3
    reverse = slkv(url, "diff", "--from", last, "--to", first, **ANN)
    assert re.findall(r"\(.*\)", reverse.output) == re.findall(r"\(.*\)", output)
    assert "--from is later than --to" in reverse.notes
    deletion = slkv(url, "diff", "app/ab", "--from", first, "-o", "json", **ANN).json()
    assert (deletion["user"], deletion["before"]["user"]) == ("bob", "ann")
    assert deletion["time"] > deletion["before"]["time"]
    assert slkv(url, "diff", "app/a", "--from", first, "-o", "json", **ANN).json()["key"] == "app/a"


@each_source
def test_get_and_ls_read_at_a_revision_or_a_moment(start_store, slkv, history_bytes):
    url = start_store(policy=POLICY, history_bytes=history_bytes).url
    points = write_story(url)
    for option, point in (("--revision", points[1][0]), ("--at", points[1][1])):
        item = slkv(url, "get", "app/a", option, point, "-o", "json", **ANN).json()
        assert (item["value"], item["user"]) == ("1", "ann")
        assert slkv(url, "ls", option, point, "--limit", 1, "-o", "json", **ANN).json()["items"] == [item]
        for bound, keys in (("--start", "app/ab\n"), ("--end", "app/a\n")):
            assert slkv(url, "ls", option, point, bound, "app/ab", "--keys-only", **ANN).output == keys
        result = slkv(url, "get", "other", option, point, **ANN)
        assert (result.status, f"did not exist at revision {points[1][0]}" in result.notes) == (
            ExitStatus.NOT_FOUND,
            True,
        )


def test_the_client_reads_the_time_and_the_user_of_one_key(start_store):
    url = start_store(
        policy=build_policy(build_user("zoë", "read", "write", tokenHashes=build_user("ann")["tokenHashes"]))
    ).url

    async def work(store):
        await store.put("a", "1")
        return await store.get("a", metadata=True), *await store.list()

    item, listed = with_store(url, work, bearer_token=token_of("ann"))
    assert (item.time, item.user) == (listed.time, "zoë")
    assert item.time.tzinfo == UTC


def test_the_recipe_finds_who_changed_a_key_and_takes_the_change_back(start_store, slkv):
    url = start_store(policy=POLICY).url
    write(url, "ann", "app/timeout", "30")
    write(url, "bob", "app/timeout", "3")
    [session] = list_blocks("Find who changed a key", "console")

    def comparable(text):
        return re.sub(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d+| \S+, \S+ ago)", "TIME", text)

    for example in re.split(r"^\$ slkv ", session, flags=re.MULTILINE)[1:]:
        command, _, output = example.partition("\n")
        assert comparable(slkv(url, *shlex.split(command), **ANN).output) == comparable(output)
    assert slkv(url, "get", "app/timeout", **ANN).output == "30"


def test_a_watch_begins_at_a_moment_and_shows_time_and_user(start_store, slkv):
    url = start_store(policy=POLICY).url
    (_, moment), _, (revision, _), *_ = write_story(url)
    words = "watch", "app/a", "--from", moment, "--count", 1
    assert re.fullmatch(rf"{revision} +{LOCAL_TIME} +bob +put +app/a +3\n", slkv(url, *words, **ANN).output)
    change = slkv(url, *words, "--previous", "-o", "json", **ANN).json()
    [event] = change["events"]
    assert (event["time"], event["user"], event["previous"]["user"]) == (change["time"], "bob", "ann")


@each_source
def test_a_long_value_shows_the_place_that_the_selected_change_has_changed(start_store, slkv, history_bytes):
    url = start_store(policy=POLICY, history_bytes=history_bytes).url
    text = "{} " + "filler " * 50 + "{} " + "padding " * 50
    write(url, "ann", "a", text.format("first", "timeout=5"))
    revision, _ = write(url, "ann", "a", text.format("second", "timeout=5"))
    write(url, "bob", "a", text.format("second", "timeout=500"))
    assert [("timeout=" in row, "second" in row) for row in list_rows(slkv(url, "history", **ANN))] == [
        (False, False),
        (True, True),
        (True, False),
    ]
    for words in (("--from", revision), ("--limit", 1), ("--user", "bob")):
        [row] = list_rows(slkv(url, "history", *words, **ANN))
        assert "timeout=500" in row


def test_no_name_of_a_user_or_key_reaches_the_terminal_unescaped(start_store, slkv):
    broker = MemoryBroker()
    broker.append([Entry(b"a\x1b[2J", b"\x07", None, "eve\x1b[2J\n\u202e".encode())])
    url = start_store(write_mode=WriteMode.READ_ONLY, broker=broker).url
    for words in (
        ("history",),
        ("watch", "--from", 0, "--count", 1),
        ("diff", "--from", 0),
        ("history", "--user", "x"),
    ):
        result = slkv(url, *words)
        assert r"eve\x1b[2J\n\u202e" in result.output + result.notes
        assert (result.output + result.notes).replace("\n", "").isprintable()


def test_an_empty_result_says_why(start_store, slkv):
    url = start_store(policy=POLICY).url
    assert slkv(url, "history", **ANN).notes == "slkv: there is no key\n"
    *_, (last, _) = write_story(url)
    for words, message in {
        ("history", "app"): "no key is named 'app'",
        ("history", "--prefix", "app/*"): "no wildcards",
        ("history", "other", "--from", last): f"no changes of the key 'other' after revision {last}",
        ("history", "--user", "Bob"): "by the user 'Bob'; users with changes include 'ann', 'bob'",
        ("ls", "/app"): "no key begins with '/app'; a leading /",
        ("diff", "app", "--from", last): "no key is named 'app'",
    }.items():
        result = slkv(url, *words, **ANN)
        assert (result.status, result.output) == (ExitStatus.OK, "")
        assert message in result.notes


def test_without_the_log_a_history_shows_what_the_memory_has(start_store, slkv, monkeypatch):
    url, service = start_store(history_bytes=64 << 10)
    write(url, None, "a", "0")
    for letter in "wxyz":
        write(url, None, "filler", letter * 30_000)
    write(url, None, "a", "1")

    def fail(_start):
        raise LogUnavailable("no broker answers")

    monkeypatch.setattr(service.replica.log, "scan", fail)
    result = slkv(url, "history", "a")
    assert list_rows(result) == ["put a 1"]
    assert re.search(r"complete only after revision \d+: the log can't be read now", result.notes)


def test_a_transaction_of_several_lines_is_one_change(start_store, slkv):
    url = start_store(history_bytes=1).url
    fill(url, 600)
    operations = [Delete("key/", prefix=True), Put("last", "")]
    revision = with_store(url, lambda store: store.transaction(then=operations)).revision
    with urllib.request.urlopen(f"{url}/v1/changes?from={revision - 1}", timeout=60) as answer:
        lines = [json.loads(line) for line in answer]
    assert sum("events" in line for line in lines) > 1
    assert lines[-1] == {"complete": True, "revision": revision}
    [change] = slkv(url, "history", "--limit", 1, "-o", "json").json()["changes"]
    assert change["events"][-1]["key"] == "last"
    assert len(change["events"]) == 601
