"""The log in a file: the contracts of every log and of every fenced writer, and what only a file has."""

import asyncio
import errno
import fcntl
import os
import resource
import threading
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, contextmanager
from pathlib import Path

import pytest
import pytest_asyncio

from sharedlogkv_replica.core.records import START, Entry, Position
from sharedlogkv_replica.errors import Fenced, LogRefused, LogTruncated, LogUnavailable, OutcomeUnknown
from sharedlogkv_replica.log.file import STEP_BYTES, FileLog, StoredBatch, encode_batch, encode_header, parse_path
from tests.support.eventually import eventually
from tests.support.log.contract import LogContract
from tests.support.log.fenced_contract import CLAIM_KEY, FencedContract, claim, contents, write
from tests.support.log.file import LIMIT_BYTES, FileSite
from tests.support.log.site import DEADLINE_SECONDS, append, batches_to, numbered, opened, read_to

SHORT_SECONDS = 0.05
EMPTY_BYTES = len(encode_header("file-" + "0" * 32, epoch=0))


@pytest_asyncio.fixture(name="site")
async def _site(tmp_path: Path) -> AsyncIterator[FileSite]:
    site = FileSite(tmp_path)
    yield site
    await site.close()


class TestFileLog(LogContract):
    """The contract, on a file."""


class TestFileFencedWriter(FencedContract):
    """The contract of fenced writers, on a file."""


@pytest.mark.asyncio
async def test_of_two_writers_that_were_offered_one_epoch_only_the_faster_one_writes(site: FileSite) -> None:
    log = await opened(site)
    fast, slow = log.fenced_writer(), (await opened(site)).fenced_writer()

    def build_after_the_rival(offer) -> list[Entry]:
        with ThreadPoolExecutor(1) as thread:
            assert thread.submit(asyncio.run, claim(fast, "fast")).result().producer == offer
        return [Entry(CLAIM_KEY, b"slow")]

    with pytest.raises(Fenced):
        await slow.claim(build_after_the_rival, open_producer_ids=(), timeout_seconds=DEADLINE_SECONDS)
    with pytest.raises(Fenced):
        await write(slow, Entry(b"slow", b"late"))
    await write(fast, Entry(b"fast", b"1"))
    assert [value for _, _, value, _ in await contents(log)] == [b"fast", b"1"]


# --- creating a log --------------------------------------------------------------------------------------------------


def creating(path: Path, *, expected_id: str | None = None) -> FileLog:
    """A handle as the replica makes it."""
    return FileLog(path, expected_id=expected_id, creates=True, batch_limit_bytes=LIMIT_BYTES)


@pytest.mark.parametrize("empty", [False, True])
@pytest.mark.asyncio
async def test_replicas_that_start_at_once_without_a_log_create_one(tmp_path: Path, empty: bool) -> None:
    path = tmp_path / "new.log"
    if empty:  # a process died just after it had created the file
        path.touch()
    logs = [creating(path) for _ in range(8)]
    ids = {description.log_id for description in await asyncio.gather(*(log.open() for log in logs))}
    assert len(ids) == 1
    await append(logs[0], *numbered(1))
    assert await logs[7].end() == 1
    for log in logs:
        await log.close()


@pytest.mark.asyncio
async def test_a_lost_file_is_not_created_again_by_a_replica_that_knew_it(tmp_path: Path) -> None:
    path = tmp_path / "new.log"
    log = creating(path)
    log_id = (await log.open()).log_id
    path.unlink()
    with pytest.raises(LogRefused):
        await log.open()
    with pytest.raises(LogRefused):
        await append(log, *numbered(1))
    other = creating(path, expected_id=log_id)
    with pytest.raises(LogRefused):
        await other.open()
    assert not path.exists()
    await log.close()
    await other.close()


@pytest.mark.asyncio
async def test_another_file_is_refused_and_not_changed(tmp_path: Path) -> None:
    notes = tmp_path / "notes.txt"
    notes.write_text("my notes, which are longer than the first line of a log, so that they could be one")
    before = notes.read_text()
    for path in (notes, tmp_path, tmp_path / "missing" / "a.log"):
        log = creating(path)
        with pytest.raises(LogRefused, match=path.name):
            await log.open()
        await log.close()
    assert notes.read_text() == before


def test_a_path_is_written_as_a_url() -> None:
    assert parse_path("file:///tmp/my%20log") == Path("/tmp/my log")


# --- crashes and damage ----------------------------------------------------------------------------------------------


@pytest.mark.asyncio
async def test_an_incomplete_last_batch_is_ignored_and_then_removed_by_the_next_append(site: FileSite) -> None:
    log = await opened(site)
    await append(log, *numbered(2))
    whole = site.path.read_bytes()
    await append(log, *numbered(3, "torn"))
    line = site.path.read_bytes()[len(whole) :]
    for size in range(len(line)):
        site.path.write_bytes(whole + line[:size])
        fresh = await opened(site)
        assert await fresh.end() == 2
        assert len(await read_to(fresh, Position(2))) == 2
        assert await append(fresh, Entry(b"next", b"1")) == 2
        assert [key for _, key, _, _ in await read_to(fresh, Position(3))] == [b"key-0", b"key-1", b"next"]
        await fresh.close()


@pytest.mark.parametrize("followed", [True, False])
@pytest.mark.asyncio
async def test_damage_is_refused_with_its_place_and_never_removed(site: FileSite, followed: bool) -> None:
    log = await opened(site)
    await append(log, *numbered(1))
    damaged_at = site.path.stat().st_size
    await append(log, *numbered(1))
    if followed:
        await append(log, *numbered(1))
    data = bytearray(site.path.read_bytes())
    data[damaged_at + 20] ^= 1
    site.path.write_bytes(data)
    fresh = await opened(site)
    for refused in (fresh.end(), append(fresh, *numbered(1)), read_to(fresh, Position(3))):
        with pytest.raises(LogRefused, match=f"damaged at byte {damaged_at}"):
            await refused
    assert site.path.read_bytes() == data


@pytest.mark.asyncio
async def test_a_file_that_lost_its_end_is_noticed_by_readers_and_writers(site: FileSite) -> None:
    log, other = await opened(site), await opened(site)
    await append(log, *numbered(5))
    reading = asyncio.create_task(read_to(other, Position(100)))
    await asyncio.sleep(0)
    os.truncate(site.path, EMPTY_BYTES)
    with pytest.raises(LogTruncated, match="ends at 0"):
        await reading
    with pytest.raises(OutcomeUnknown, match="lost records"):
        await append(log, *numbered(1))
    with pytest.raises(LogTruncated, match="lost records"):
        await log.end()


@pytest.mark.asyncio
async def test_a_copy_of_the_file_in_its_place_is_the_same_log(site: FileSite) -> None:
    """So a good copy can replace a damaged file."""
    log = await opened(site)
    old, new = log.fenced_writer(), log.fenced_writer()
    await claim(old)
    await claim(new)
    copy = site.path.with_suffix(".copy")
    copy.write_bytes(site.path.read_bytes())
    copy.rename(site.path)
    with pytest.raises(Fenced):
        await write(old, *numbered(1))
    await write(new, *numbered(1))
    assert len(await read_to(log, await (await opened(site)).end())) == 3


# --- a slow or broken disk -------------------------------------------------------------------------------------------


class SlowDisk:
    """Has `fdatasync` wait until it is let go, or fail."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._may_go = threading.Event()
        self._error: OSError | None = None
        monkeypatch.setattr(os, "fdatasync", self._sync)

    def _sync(self, _: int) -> None:
        assert self._may_go.wait(DEADLINE_SECONDS)
        if self._error is not None:
            raise self._error

    def let_go(self, error: OSError | None = None) -> None:
        """From now on the disk answers at once."""
        self._error = error
        self._may_go.set()


@pytest.mark.parametrize("cancelled", [False, True])
@pytest.mark.asyncio
async def test_no_batch_overtakes_one_that_the_disk_has_not_confirmed_yet(
    site: FileSite, monkeypatch: pytest.MonkeyPatch, cancelled: bool
) -> None:
    log, other = await opened(site), await opened(site)
    disk = SlowDisk(monkeypatch)
    if cancelled:
        appending = asyncio.create_task(append(log, Entry(b"first", b"")))
        await eventually(lambda: site.path.stat().st_size > EMPTY_BYTES, what="the batch in the file")
        appending.cancel()
        with pytest.raises(asyncio.CancelledError):
            await appending
    else:
        with pytest.raises(OutcomeUnknown, match="has not confirmed"):
            await log.append([Entry(b"first", b"")], timeout_seconds=SHORT_SECONDS)
    with pytest.raises(LogUnavailable, match="holds the lock"):
        await other.append([Entry(b"never", b"")], timeout_seconds=SHORT_SECONDS)
    disk.let_go()
    assert await append(other, Entry(b"second", b"")) == 1
    assert [key for _, key, _, _ in await read_to(other, Position(2))] == [b"first", b"second"]


@pytest.mark.asyncio
async def test_the_outcome_is_unknown_if_the_disk_fails_to_confirm_a_batch(
    site: FileSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = await opened(site)
    disk = SlowDisk(monkeypatch)
    disk.let_go(OSError(errno.EIO, "the disk is broken"))
    with pytest.raises(OutcomeUnknown, match="the disk is broken"):
        await append(log, *numbered(2))


@contextmanager
def file_size_limit(limit_bytes: int) -> Iterator[None]:
    """Has this process write no file beyond `limit_bytes`, as on a full disk."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (limit_bytes, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


@pytest.mark.parametrize("free_bytes", [0, 50])
@pytest.mark.asyncio
async def test_a_full_disk_is_unavailable_and_costs_no_claim(site: FileSite, free_bytes: int) -> None:
    log = await opened(site)
    producer = log.fenced_writer()
    await claim(producer)
    size = site.path.stat().st_size
    with file_size_limit(size + free_bytes), pytest.raises(LogUnavailable):
        await write(producer, *numbered(10))
    assert site.path.stat().st_size == size
    await write(producer, *numbered(1))
    assert len(await read_to(log, await log.end())) == 2


# --- the lock, and waiting -------------------------------------------------------------------------------------------


@pytest.mark.asyncio
async def test_while_another_process_holds_the_lock_nothing_is_written_and_reads_go_on(site: FileSite) -> None:
    log = await opened(site)
    producer = log.fenced_writer()
    await claim(producer)
    with site.path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        waiting = asyncio.create_task(append(log, *numbered(1)))
        with pytest.raises(LogUnavailable):
            await producer.append(numbered(1), timeout_seconds=SHORT_SECONDS)
        assert len(await read_to(log, await log.end())) == 1
        assert not waiting.done()
    await waiting
    await write(producer, *numbered(1))
    assert await log.end() == 3


@pytest.mark.asyncio
async def test_closing_does_not_wait_for_the_lock(site: FileSite) -> None:
    log = await opened(site)
    with site.path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        waiting = asyncio.create_task(append(log, *numbered(1)))
        await asyncio.sleep(0)
        async with asyncio.timeout(DEADLINE_SECONDS / 3):
            await log.close()
            with pytest.raises(LogUnavailable):
                await waiting


@pytest.mark.asyncio
async def test_a_reader_sees_each_new_record_within_a_fraction_of_a_second(site: FileSite) -> None:
    """With a pause of a second between two looks, this would take a minute."""
    log, other = await opened(site), await opened(site)
    async with asyncio.timeout(DEADLINE_SECONDS), aclosing(other.read(START)) as reading:
        for number in range(60):
            coming = asyncio.ensure_future(anext(reading))
            await asyncio.sleep(0)
            assert not coming.done()
            await append(log, Entry(b"key", str(number).encode()))
            assert [value for _, _, value, _ in (await coming).records] == [str(number).encode()]


@pytest.mark.asyncio
async def test_other_tasks_run_while_a_long_file_is_read(site: FileSite) -> None:
    for _ in range(10):
        await site.produce([Entry(b"key", bytes(STEP_BYTES))])
    log = await opened(site)
    end, turns = asyncio.create_task(log.end()), 0
    while not end.done():
        turns += 1
        await asyncio.sleep(0)
    assert (await end, turns >= 10) == (10, True)
    assert [len(batch.records) for batch in await batches_to(log, Position(10), start=Position(7))] == [1, 1, 1]


@pytest.mark.asyncio
async def test_a_reader_near_the_end_skips_the_beginning_unless_the_file_was_rewritten(site: FileSite) -> None:
    log = await opened(site)
    header = site.path.read_bytes()

    def rewrite(value: bytes) -> None:
        lines = [encode_batch(StoredBatch.of(offset, [Entry(b"key", value)], 1)) for offset in range(5)]
        site.path.write_bytes(header + b"".join(lines))

    async def read_last() -> list[bytes | None]:
        [batch] = await batches_to(log, Position(5), start=Position(4))
        return [value for _, _, value, _ in batch.records]

    rewrite(bytes(STEP_BYTES))
    assert await log.end() == 5
    site.path.write_bytes(site.path.read_bytes().replace(b"first", b"wrong", 1))
    assert await read_last() == [bytes(STEP_BYTES)]
    rewrite(bytes(STEP_BYTES + 100))
    assert await read_last() == [bytes(STEP_BYTES + 100)]
