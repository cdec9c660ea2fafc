"""`slkv undo` for one key, one revision, and one user."""

import functools
import random
import re

import pytest

from sharedlogkv.cli.errors import ExitStatus
from sharedlogkv.client import Delete, Put
from sharedlogkv_replica.core.records import Entry
from tests.support.log.memory import MemoryBroker
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.contents import take_moment, with_store

POLICY = build_policy(*(build_user(name, "read", "write") for name in ("ada", "bob", "ops")))
WHEN = r"\d{4}-\d\d-\d\d [\d:]{8} \S+, \d+[sm] ago"
SOURCES = pytest.mark.parametrize("history_bytes", [1 << 20, 1], ids=["from the history", "from the log"])


@pytest.fixture
def slkv(slkv):
    """Runs commands as the user `ops`."""
    return functools.partial(slkv, SLKV_TOKEN=token_of("ops"))


def read_values(url):
    items = with_store(url, lambda store: store.list(consistency="linearizable"), bearer_token=token_of("ops"))
    return {item.key: item.value for item in items}


def write(url, user, values):
    """Write one transaction, and return its revision. None deletes a key."""
    operations = [Delete(key) if value is None else Put(key, value) for key, value in values.items()]
    return with_store(url, lambda store: store.transaction(then=operations), bearer_token=token_of(user)).revision


@SOURCES
def test_a_key_alone_loses_its_last_change_whatever_it_was(start_store, slkv, history_bytes):
    url = start_store(policy=POLICY, history_bytes=history_bytes).url
    first = write(url, "ada", {"a": "1", "ab": "1", "deleted": "1"})
    write(url, "ada", {"a": "2"})
    last = write(url, "bob", {"a": "3", "ab": "3", "deleted": None, "created": "3"})

    plan = slkv(url, "undo", "a", "--dry-run").output.splitlines()
    assert plan[0] == f"Plan to take back revision {last} for the key 'a':"
    assert re.fullmatch(rf"~ a   3 -> 2   \(revision {last} by bob, {WHEN}\)", plan[1])
    for key in ("a", "deleted", "created"):
        assert slkv(url, "undo", key, "-y", "-o", "json").json()["toRevision"] == last - 1
    assert read_values(url) == {"a": b"2", "ab": b"3", "deleted": b"1"}

    output = slkv(url, "undo", "a", "--to", first, "-y").output
    assert re.search(rf"~ a   2 -> 1   \(3 changes by ada and bob and ops; the last is .*, {WHEN}\)", output)
    assert read_values(url) == {"a": b"1", "ab": b"3", "deleted": b"1"}


@SOURCES
def test_a_revision_is_taken_back_except_where_somebody_has_written_since(start_store, slkv, history_bytes):
    url = start_store(policy=POLICY, history_bytes=history_bytes).url
    write(url, "bob", dict.fromkeys(("p/a", "p/b", "q/c", "q/followed", "other"), "1"))
    revision = write(url, "ada", {"p/a": "2", "p/b": None, "q/c": "2", "q/followed": "2"})
    moment, later = take_moment(), write(url, "bob", {"q/followed": "3", "other": "3"})

    assert slkv(url, "undo", "p/", "--revision", revision, "-y", "-o", "json").json()["written"] == 2
    result = slkv(url, "undo", "--revision", moment, "-y")
    assert f"! q/followed   left out: it has changed afterwards: revision {later} by bob, " in result.output
    assert read_values(url) == {"p/a": b"1", "p/b": b"1", "q/c": b"1", "q/followed": b"3", "other": b"3"}
    assert "is taken back already" in slkv(url, "undo", "--prefix=p/", "--revision", revision).output


def test_the_plan_for_a_user_names_whose_changes_stay(start_store, slkv):
    url = start_store(policy=POLICY).url
    write(url, "ada", dict.fromkeys(("hers", "between", "followed", "late"), "0"))
    moment = take_moment()
    write(url, "ada", dict.fromkeys(("hers", "between", "followed", "late"), "1"))
    bobs = write(url, "bob", dict.fromkeys(("between", "followed", "his"), "2"))
    last, until = write(url, "ada", {"hers": "3", "between": "0"}), take_moment()
    write(url, "ada", {"late": "4"})
    for end in (last, until):
        output = slkv(url, "undo", "--user=ada", "--to", moment, "--until", end, "--dry-run").output
        assert re.sub(WHEN, "T", output).splitlines()[1:5] == [
            f"~ between   0 -> 2   (revision {last} by ada, T; goes back only to revision {bobs} by bob, T)",
            f"~ hers   3 -> 0   (2 changes by ada; the last is revision {last}, T)",
            f"! followed   left out: it has changed afterwards: revision {bobs} by bob, T",
            f"! late   left out: it has changed afterwards: revision {last + 1} by ada, T",
        ]


@SOURCES
def test_interleaved_writers_end_as_if_one_of_them_had_never_written(start_store, slkv, history_bytes):
    url, chance = start_store(policy=POLICY, history_bytes=history_bytes).url, random.Random(history_bytes)
    keys = [f"{folder}/{number}" for folder in "pq" for number in range(20)]
    model = dict.fromkeys(keys[::2], b"first")
    start, present = write(url, "ada", model), dict(model)
    for number in range(12):
        user = ("ada", "bob", "ops")[number % 3]
        values = {key: chance.choice([None, b"%d" % number]) for key in chance.sample(keys, 10)}
        values = {key: value for key, value in values.items() if value or present.get(key)}
        write(url, user, values)
        present |= values
        model |= {} if user == "ada" else values
    for is_first in (True, False):
        assert bool(slkv(url, "undo", "--user=ada", "--to", start, "-y", "-o", "json").json()["written"]) is is_first
        assert read_values(url) == {key: value for key, value in model.items() if value}


def test_a_selection_without_changes_is_an_error_that_says_why(start_store, slkv):
    url = start_store(policy=POLICY).url
    first, last = write(url, "ada", {"a": "1"}), write(url, "bob", {"b": "1"})
    for words, message in (
        (("--user=Ada", "--to=0"), "'Ada' has not changed any key since revision 0; "),
        (("--user=ada", "--to", first), "the user 'bob'"),
        (("--user=ada", "--to", last), f"nobody has changed any key since revision {last}"),
        (("--revision=0",), "revision 0 has changed no key"),
        (("b", "--revision", first), f"revision {first} has not changed the key 'b'"),
        (("b", f"--revision={first},{last}"), f"revision {first} has not changed the key 'b'"),
        (("p/",), "no key is named 'p/' now or earlier; for the keys that begin with it, add --prefix"),
    ):
        result = slkv(url, "undo", *words, "-y")
        assert (result.status, result.output, message in result.notes) == (ExitStatus.NOT_FOUND, "", True), result.notes
    assert "has not reached revision 99" in slkv(url, "undo", "--revision=99").notes


@SOURCES
@pytest.mark.parametrize(("deleter", "values"), [("ada", {}), ("bob", {"lock": b"held"})])
@pytest.mark.parametrize("form", ["lock", "--all --to {held}", "--revision {deleted}", "--user {deleter} --to {held}"])
def test_a_released_lock_stays_free_and_a_key_that_another_user_has_deleted_returns(
    start_store, slkv, history_bytes, deleter, values, form
):
    async def acquire(store):
        return (await store.put("lock", "held", lease=(await store.leases.grant(600)).id)).revision

    policy = build_policy(*(build_user(name, "admin") for name in ("ada", "bob", "ops")))
    url = start_store(policy=policy, history_bytes=history_bytes).url
    held = with_store(url, acquire, bearer_token=token_of("ada"))
    words = form.format(held=held, deleted=write(url, deleter, {"lock": None}), deleter=deleter).split()
    slkv(url, "undo", *words, "--yes")
    assert read_values(url) == values


def test_a_store_without_names_says_so(start_store, slkv):
    url = start_store(policy=POLICY, record_users=False).url
    write(url, "ada", {"a": "1"})
    result = slkv(url, "undo", "--user=ada", "--to=0", "-y")
    assert (result.status, "has names turned off" in result.notes) == (ExitStatus.NOT_FOUND, True)


def test_the_plan_for_a_user_warns_of_writes_without_a_name(start_store, slkv):
    broker = MemoryBroker(compaction_lag_seconds=600)
    broker.append([Entry(b"b", b"1"), Entry(b"b", None)])
    url = start_store(policy=POLICY, broker=broker).url
    write(url, "ada", {"a": "1"})
    assert "not know who wrote the values of 1 change" in slkv(url, "undo", "--user=ada", "--to=0", "--dry-run").notes
    assert not slkv(url, "undo", "--user=ada", "--to=1", "--dry-run").notes


def test_a_user_who_may_read_only_a_part_takes_back_no_part_of_a_revision_unasked(start_store, slkv):
    url = start_store(
        policy=build_policy(build_user("ada", "read", "write", prefix="p/"), build_user("bob", "admin"))
    ).url
    words, token = ("undo", "--revision", write(url, "bob", {"p/a": "1", "q/a": "1"}), "-y"), token_of("ada")
    assert slkv(url, *words, SLKV_TOKEN=token).status == ExitStatus.ACCESS_DENIED
    assert slkv(url, *words, "--prefix=p/", "-o", "json", SLKV_TOKEN=token).json()["written"] == 1


def test_a_change_whose_predecessor_is_compacted_is_refused_and_not_taken_for_a_creation(start_store, slkv):
    url, service = start_store(policy=POLICY, history_bytes=1)
    first, last = write(url, "bob", {"a": "1"}), write(url, "ada", {"a": "2"})
    write(url, "bob", {"b": "1"})
    take_moment()
    service.broker.compaction_lag_seconds = 0
    service.broker.compact()
    service.broker.compaction_lag_seconds = 600
    for words in (("a",), ("--revision", last), ("--user=ada", "--to", first)):
        assert (slkv(url, "undo", *words, "-y").status, read_values(url)["a"]) == (ExitStatus.HISTORY_GONE, b"2")


@pytest.mark.parametrize(
    "words",
    [
        "",
        "--revision 9..5",
        "--revision 5..",
        "--to 5",
        "--all",
        "--prefix p",
        "a --all",
        "--user ada",
        "--user= --to 5",
        "--revision 5 --to 4",
    ],
)
def test_an_unclear_selection_is_refused(slkv, words):
    with pytest.raises(SystemExit, match="2"):
        slkv("http://127.0.0.1:1", "undo", *words.split(), "--yes")
