"""An encrypted log finds its keys: in the options, in the folder and at the log's beginning."""

import asyncio
import base64

import pytest

from sharedlogkv.inputs.topic_keys import derive_key_id, parse_key
from sharedlogkv_replica.config import parse_config
from sharedlogkv_replica.core.records import BARRIER, Entry
from sharedlogkv_replica.errors import ConfigError, EncryptionKeyMissing, LogRefused, LogUnavailable, TopicNotEncrypted
from sharedlogkv_replica.log.encrypted.log import EncryptedLog
from sharedlogkv_replica.log.encrypted.preamble import GUARDS, Naming, build_preamble
from sharedlogkv_replica.log.keyring import KeyLabel, Keyring
from tests.support.log.encrypted import PREAMBLE_RECORDS, build_key, forge_record, write_keys
from tests.support.log.memory import FaultyLog, MemoryBroker
from tests.support.log.site import append, read_to

KEY_TEXT = base64.b64encode(build_key("first")).decode()


@pytest.fixture
def broker():
    return MemoryBroker()


@pytest.fixture
def open_with(broker, tmp_path):
    """A function that opens the log with some keys. The last one is for new records."""

    async def open_with(*names, inner=FaultyLog, writes=True):
        keyring = Keyring(write_keys(tmp_path / "-".join(names), *names), names[-1])
        log = EncryptedLog(inner(broker), keyring, writes=writes)
        await log.open()
        return log

    return open_with


async def read_values(log):
    return [value for _, key, value, _ in await read_to(log, await log.end()) if key == b"key"]


@pytest.mark.parametrize(
    "content",
    [
        f" {KEY_TEXT}\r\n".encode("utf-8-sig"),
        f"{KEY_TEXT}\r\n".encode("utf-16"),
        base64.urlsafe_b64encode(build_key("first")).rstrip(b"="),
    ],
)
def test_a_key_is_read_as_editors_and_shells_save_it(content):
    assert parse_key(content) == build_key("first")


@pytest.mark.parametrize("content", [b"", b"hunter2", build_key("first"), build_key("first").hex()[2:].encode()])
def test_a_file_without_a_key_is_named_with_the_remedy(content, tmp_path):
    (tmp_path / "2027").write_bytes(content)
    keyring = Keyring(tmp_path, "2027")
    keyring.load()
    with pytest.raises(EncryptionKeyMissing, match=r"2027 is no key.*openssl rand -base64 32"):
        keyring.require_current()


@pytest.mark.parametrize(
    "option", ["--encryption-key=2027", "--encryption-keys-dir=keys", f"--encryption-key={KEY_TEXT}"]
)
def test_incomplete_options_are_refused_without_showing_a_key(option):
    with pytest.raises(ConfigError, match="--encryption-keys-dir") as raised:
        parse_config(["--log=memory:", option], {})
    assert KEY_TEXT not in str(raised.value)


@pytest.mark.asyncio
async def test_replicas_that_encrypt_an_empty_log_at_once_agree_on_the_names_also_after_compaction(broker, open_with):
    together = asyncio.Barrier(3)

    class Racing(FaultyLog):
        async def append(self, entries, **options):
            if broker.end == 0:
                await together.wait()
            return await super().append(entries, **options)

    logs = await asyncio.gather(*(open_with(*names, inner=Racing) for names in ("ab", "ba", "ba")))
    assert broker.end == 3 * PREAMBLE_RECORDS
    broker.compact()
    logs.append(await open_with("a", "b"))
    for number, log in enumerate(logs):
        await append(log, Entry(b"key", b"%d" % number))
    broker.compact()
    assert (await read_values(logs[0]), logs[0].counters.forged_records) == ([b"3"], 0)


@pytest.mark.asyncio
async def test_a_plain_log_is_refused_and_takes_nothing(broker, tmp_path):
    broker.append([BARRIER, Entry(b"key", b"plain")])
    log = EncryptedLog(FaultyLog(broker), Keyring(write_keys(tmp_path, "a"), "a"))
    with pytest.raises(TopicNotEncrypted, match="kubectl slkv rescue"):
        await log.open()
    with pytest.raises(LogUnavailable):
        await append(log, BARRIER)
    assert broker.end == 2


@pytest.mark.asyncio
async def test_a_read_only_replica_waits_for_a_writer(broker, open_with):
    with pytest.raises(LogRefused, match="empty"):
        await open_with("a", writes=False)
    assert broker.end == 0
    await append(await open_with("a"), Entry(b"key", b"1"))
    assert await read_values(await open_with("a", writes=False)) == [b"1"]


@pytest.mark.asyncio
async def test_a_later_format_is_refused(broker, open_with):
    broker.append([Entry(b"\0Slkv/encryption/0", b'{"format":2}')])
    with pytest.raises(LogRefused, match="format 2"):
        await open_with("a")


@pytest.mark.asyncio
async def test_a_log_without_its_beginning_keeps_its_names_and_gets_its_guards_again(broker, open_with):
    await open_with("a")
    broker.delete_before(await append(await open_with("a", "b"), Entry(b"key", b"1")))
    for name in "ab":
        with pytest.raises(EncryptionKeyMissing):
            await open_with(name)
    log = await open_with("a", "b")
    await append(log, Entry(b"key", b"2"))
    broker.compact()
    assert await read_values(log) == [b"2"]
    assert set(GUARDS) <= {Entry(key, value) for _, key, value, _ in broker.fetch(0).records}


@pytest.mark.asyncio
async def test_a_key_is_announced_once_and_again_after_the_log_has_lost_the_announcement(broker, open_with):
    await open_with("a")
    log = await open_with("a", "b")
    for _ in range(2):
        offsets = [await append(log, Entry(b"key", b"1")) - PREAMBLE_RECORDS for _ in range(2)]
        assert offsets == [1, 2]
        with pytest.raises(EncryptionKeyMissing, match="'b'"):
            await read_values(await open_with("a"))
        broker.lose_from(PREAMBLE_RECORDS)
        await log.open()


@pytest.mark.asyncio
async def test_a_copy_of_the_whole_log_opens_but_a_record_of_another_log_is_a_forgery(broker, open_with):
    await append(await open_with("a"), Entry(b"key", b"1"))
    copied = [Entry(*record[1:]) for record in broker.fetch(0).records]
    broker.recreate()
    broker.append(copied)
    assert await read_values(await open_with("a")) == [b"1"]
    broker.recreate()
    log = await open_with("a")
    broker.append(copied)
    assert (await read_values(log), log.counters.forged_records) == ([], 1)


@pytest.mark.asyncio
@pytest.mark.parametrize("name", ["a", "b"])
async def test_a_wrong_key_is_not_used_after_its_file_was_corrected(broker, open_with, tmp_path, name):
    await open_with("a")
    await append(await open_with("a", "b"), Entry(b"key", b"1"))
    folder = write_keys(tmp_path / "mistaken", "a", "b", "wrong")
    (folder / "wrong").replace(folder / name)
    log = EncryptedLog(FaultyLog(broker), Keyring(folder, name))

    async def start():
        await log.open()
        await read_values(log)

    with pytest.raises(EncryptionKeyMissing, match="is another key"):
        await start()
    write_keys(folder, name)
    await start()
    await append(log, Entry(b"key", b"2"))
    assert await read_values(await open_with("a", "b")) == [b"1", b"2"]


@pytest.mark.asyncio
async def test_a_key_that_is_removed_before_its_first_use_is_not_used_until_it_returns(open_with, tmp_path):
    await open_with("a")
    log = await open_with("a", "b")
    (tmp_path / "a-b" / "b").unlink()
    log.keyring.load()
    await append(log, Entry(b"key", b"1"))
    assert await read_values(await open_with("a")) == [b"1"]
    assert log.keyring.describe().key.name == "a"

    write_keys(tmp_path / "a-b", "b")
    log.keyring.load()
    await append(log, Entry(b"key", b"2"))
    with pytest.raises(EncryptionKeyMissing, match="'b'"):
        await read_values(await open_with("a"))


@pytest.mark.asyncio
async def test_a_key_in_use_stays_when_its_file_is_overwritten(open_with, tmp_path):
    log = await open_with("a")
    (write_keys(tmp_path / "a", "wrong") / "wrong").replace(tmp_path / "a" / "a")
    log.keyring.load()
    await append(log, Entry(b"key", b"1"))
    assert await read_values(await open_with("a")) == [b"1"]


@pytest.mark.asyncio
@pytest.mark.parametrize("tag", [b"", b"x" * 1000], ids=["empty", "long"])
async def test_a_first_record_with_a_malformed_tag_is_a_forgery(broker, open_with, tag):
    broker.append(build_preamble(Naming(KeyLabel("a", derive_key_id(build_key("a"))), tag)))
    log = await open_with("a")
    await append(log, Entry(b"key", b"1"))
    assert (await read_values(log), log.counters.forged_records) == ([b"1"], 1)


def label_of(name):
    return KeyLabel(name, derive_key_id(build_key(name)))


@pytest.mark.asyncio
@pytest.mark.parametrize(
    "noise",
    [
        Entry(b"test", b"hello"),
        Entry(b"\0Slkv/e/" + b"A" * 30, b"garbage"),
        Entry(b"\0Slkv/encryption/0", b'{"format":2}'),
        build_preamble(Naming(label_of("retired"), b"OtherTag"))[0],
    ],
    ids=["plain", "garbage", "later format", "preamble of a retired key"],
)
@pytest.mark.parametrize("loss", ["beginning", "compaction"])
async def test_noise_in_front_of_the_first_remaining_record_stops_no_start(broker, open_with, noise, loss):
    log = await open_with("a")
    first = broker.append([noise])
    await append(log, Entry(b"key", b"1"))
    if loss == "beginning":
        broker.delete_before(first)
    else:
        broker.lose_between(0, first)
    assert await read_values(await open_with("a")) == [b"1"]


@pytest.mark.asyncio
async def test_a_compacted_plain_log_is_refused_and_searched_only_once(broker, tmp_path, monkeypatch):
    broker.append([Entry(b"%d" % number, b"") for number in range(10)])
    broker.lose_between(0, 1)
    inner, starts = FaultyLog(broker), []
    monkeypatch.setattr(inner, "scan", lambda start, scan=inner.scan: starts.append(start) or scan(start))
    log = EncryptedLog(inner, Keyring(write_keys(tmp_path, "a"), "a"))
    for _ in range(2):
        with pytest.raises(TopicNotEncrypted):
            await log.open()
    assert starts == [0, 1, 0]


@pytest.mark.asyncio
async def test_no_amount_of_noise_makes_an_encrypted_log_plain(broker, open_with):
    log = await open_with("a")
    first = broker.append([Entry(b"%d" % number, b"") for number in range(12_000)])
    await append(log, Entry(b"key", b"1"))
    broker.delete_before(first)
    assert await read_values(await open_with("a")) == [b"1"]


@pytest.mark.asyncio
@pytest.mark.parametrize(
    ("has_gap", "has_endorsed", "is_trusted"), [(True, False, True), (False, False, False), (True, True, False)]
)
async def test_records_of_release_0_4_need_no_announcement_behind_a_gap(
    broker, open_with, has_gap, has_endorsed, is_trusted
):
    log = await open_with("b", "a")
    broker.skip(has_gap)
    if has_endorsed:
        await append(log, Entry(b"other", b""))
    broker.append([forge_record("b", log.hide_name(b"key"), Entry(b"key", b"1"))])
    assert await read_values(await open_with("b", "a")) == [b"1"] * is_trusted


@pytest.mark.asyncio
async def test_a_record_of_release_0_4_under_an_unknown_key_may_be_real(broker, open_with):
    name = (await open_with("a")).hide_name(b"key")
    broker.skip(1)
    broker.append([forge_record("b", name, Entry(b"key", b"1"))])
    log = await open_with("a")
    assert (await read_values(log), log.displacements.by_name[name].may_be_real) == ([], True)


@pytest.mark.asyncio
async def test_a_file_that_no_longer_has_a_key_is_reported_before_a_restart_fails(open_with, tmp_path):
    log = await open_with("a")
    (tmp_path / "a" / "a").rename(tmp_path / "a" / "previous")
    (tmp_path / "a" / "a").write_text("0" * 32)
    log.keyring.load()
    assert ("is no key" in log.keyring.problem, log.keyring.has_last_copy) == (True, False)


@pytest.mark.asyncio
async def test_a_record_of_a_copy_counts_in_the_original(broker, open_with, tmp_path):
    original, copied = await open_with("a"), MemoryBroker()
    copied.append([Entry(*record[1:]) for record in broker.fetch(0).records])
    copy = EncryptedLog(FaultyLog(copied), Keyring(tmp_path / "a", "a"))
    await copy.open()
    await append(copy, Entry(b"key", b"from the copy"))
    broker.append([Entry(*copied.fetch(0).records[-1][1:])])
    assert await read_values(original) == [b"from the copy"]


@pytest.mark.asyncio
async def test_a_key_is_not_announced_in_a_batch_without_room(broker, open_with):
    broker.batch_limit_bytes = 2000
    await open_with("a")
    log = await open_with("a", "b")
    await append(log, Entry(b"key", bytes(1780)))
    assert await read_values(await open_with("a")) == [bytes(1780)]


@pytest.mark.asyncio
async def test_an_append_ends_a_displacement_before_the_reader_has_it(broker, open_with):
    log = await open_with("a")
    broker.append([Entry(log.hide_name(b"key"), None)])
    await read_values(log)
    assert list(log.displacements.by_name) == [log.hide_name(b"key")]
    await append(log, Entry(b"key", b"1"))
    assert log.displacements.by_name == {}
