"""The wrapper that encrypts a log. A log is encrypted from its first record, or never.

`open` looks at the first record, apart from barriers and guards:

| first record | `open` |
|---|---|
| none | appends a preamble, and looks again |
| a preamble | takes its naming |
| a plain one | raises `TopicNotEncrypted` |

If offsets are missing before that record, a forger may have written it. `open` then infers the naming from the first
authentic record, and uses the table only if there is none. The next batch repeats the preamble's guards.

A key is announced in front of a leader's batch, or without a leader in front of any batch. If the log has lost the
announcement of a key in use, it is repeated in the same way.
"""

import asyncio
import functools
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Sequence
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import replace
from typing import Final

from sharedlogkv.kafka.tokens import Outage
from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY, ProducerIdentity
from sharedlogkv_replica.core.keys import ANNOUNCEMENT_PREFIX, ENCRYPTED_PREFIX, PREAMBLE_PREFIX
from sharedlogkv_replica.core.records import BARRIER_KEY, START, Batch, Entry, LogRecord, Offset, Position
from sharedlogkv_replica.errors import (
    EncryptionKeyMissing,
    LogRefused,
    LogTruncated,
    LogUnavailable,
    OutcomeUnknown,
    RecordTooLarge,
    TopicNotEncrypted,
)
from sharedlogkv_replica.log.base import LogDescription, SharedLog, batch_bound_bytes
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.displacements import Displacements
from sharedlogkv_replica.log.encrypted.preamble import (
    GUARDS,
    Naming,
    build_preamble,
    choose_naming,
    is_preamble,
    parse_naming,
)
from sharedlogkv_replica.log.encrypted.record_cipher import (
    GROWTH_BYTES,
    Decrypter,
    Encrypter,
    build_announcement,
    build_key_prefix,
    has_preamble,
    infer_naming,
)
from sharedlogkv_replica.log.fenced_writer import AppendBatch, Appended, FencedWriter
from sharedlogkv_replica.log.keyring import KeyLabel, Keyring

PREAMBLE_SECONDS: Final = 30.0
"""Time to find or to append the preamble. It is enough for new connections over a slow link."""


class _Ciphers:
    """The ciphers of a log from one `open` to the next. Raises `EncryptionKeyMissing`."""

    def __init__(self, keyring: Keyring, naming: Naming, *, has_guards: bool) -> None:
        self._keyring = keyring
        self.decrypter = Decrypter(keyring, naming.tag)
        self.decrypter.has_guards = has_guards
        self.adopt(naming)

    def adopt(self, naming: Naming) -> None:
        """Use this naming for new records, and forget all announcements. The tag must stay the same."""
        self._keyring.require(naming.first_key)
        self._keyring.require_current()
        self.naming = naming
        self._key = self.decrypter.first_key = naming.first_key
        self.encrypter = Encrypter(self._keyring, naming, self._key)
        self.decrypter.announced.clear()
        self.decrypter.announced[self._key.id] = self._key

    def encrypt(self, entries: Sequence[Entry], *, room_bytes: int | None) -> tuple[Sequence[Entry], list[KeyLabel]]:
        """Return the batch to append, and the keys that it announces.

        Guards and announcements that the log may lack come first, if the batch then fits `room_bytes`. With None, the
        writer may not add them. A lone barrier stays plain. It has no secret, and a log may acknowledge the barrier of
        a fence unwritten.
        """
        if len(entries) == 1 and entries[0].key == BARRIER_KEY:
            return entries, []
        decrypter, current = self.decrypter, self._keyring.require_current()
        keys = {**decrypter.used_keys, current.id: current}
        new_keys = [key for key in keys.values() if key.id not in decrypter.announced]
        guards = () if decrypter.has_guards else GUARDS
        if room_bytes is not None and (new_keys or guards):
            batch = [*guards, *self._encrypt(current, [*map(build_announcement, new_keys), *entries])]
            if batch_bound_bytes(batch) <= room_bytes:
                self._keyring.require(*new_keys)  # already now, because the append may end in doubt
                return batch, new_keys
        if current.id not in decrypter.announced:
            current = [key for key in decrypter.announced.values() if key.id in self._keyring.loaded][-1]
        return self._encrypt(current, entries), []

    def _encrypt(self, key: KeyLabel, entries: Sequence[Entry]) -> list[Entry]:
        if key.id != self._key.id:
            self._key, self.encrypter = key, Encrypter(self._keyring, self.naming, key)
        return self.encrypter.encrypt(entries)


class EncryptedLog(SharedLog):
    """Encrypts all records of another log.

    Args:
        inner: the log that stores the records. It counts all calls, limits their time, and notices its replacement.
        keyring: the keys.
        writes: False if the store is only read. Then `open` refuses an empty log.
        has_leader: True if only a leader may announce a key.
    """

    keyring: Keyring

    def __init__(self, inner: SharedLog, keyring: Keyring, *, writes: bool = True, has_leader: bool = False) -> None:
        super().__init__("the log", expected_id=None, query_timeout_seconds=None)
        self.counters, self.throttle = inner.counters, inner.throttle
        self.own_batches, self.standby_pace = inner.own_batches, inner.standby_pace
        self.keyring = keyring
        self._inner = inner
        self._writes = writes
        self._has_leader = has_leader
        self._limit_bytes = 0  # of a batch
        self._opened_end = START  # the log's end at the last `open`
        self._plain_end = START  # an earlier search has found only plain records below this position
        self._ciphers: _Ciphers | None = None  # None unless the last `open` has succeeded
        self._last_naming: Naming | None = None
        self._appending = asyncio.Lock()  # `open` may append beside the caller

    # --- opening ---

    async def open(self) -> LogDescription:
        """See `SharedLog.open`. It also raises `EncryptionKeyMissing` and `TopicNotEncrypted`."""
        self.keyring.load()
        description = await self._inner.open()
        self._ciphers = None
        try:
            async with asyncio.timeout(PREAMBLE_SECONDS):
                while (ciphers := await self._read_beginning()) is None:
                    await self._append_preamble(description.log_id)
        except TimeoutError:
            raise LogUnavailable(f"the log's first record did not arrive within {PREAMBLE_SECONDS:g} s") from None
        self._ciphers, self._last_naming, self._limit_bytes = ciphers, ciphers.naming, description.batch_limit_bytes
        return replace(description, record_growth_bytes=GROWTH_BYTES)

    async def _read_beginning(self) -> _Ciphers | None:
        """Return the ciphers that the log's first records call for; None if the log is empty."""
        self._opened_end = end = max(await self._inner.end(), self._inner.acknowledged_end)
        beginning = await self._inner.beginning()
        expected_offset: int = beginning
        async with aclosing(self._scan_records(beginning, end)) as records:
            async for first in records:
                if not _is_neutral(first):
                    break
                expected_offset += 1
            else:
                return None
        is_proved = first[0] == expected_offset and (beginning == START or self._may_begin_emptied_log(first))
        if (not is_proved or _is_encrypted(first)) and (naming := await self._infer_naming(first, beginning, end)):
            return _Ciphers(self.keyring, naming, has_guards=False)
        if (naming := _parse_naming(first)) is None:
            raise TopicNotEncrypted(
                "the replica has encryption keys, but the topic is plain; start it without the keys, and move the "
                "store to a new topic with `kubectl slkv rescue`, or with a backup"
            )
        return _Ciphers(self.keyring, naming, has_guards=True)

    async def _scan_records(self, start: Position, end: Position) -> AsyncGenerator[LogRecord, None]:
        if start >= end:
            return
        async with aclosing(self._inner.scan(start)) as batches:
            async for batch in batches:
                for record in batch.records:
                    yield record
                if batch.position >= end:
                    return
        raise LogUnavailable("the log was closed")

    def _may_begin_emptied_log(self, record: LogRecord) -> bool:
        """Return whether `record` is a preamble that a replica may have written after the log had lost all records."""
        with suppress(LogRefused):
            naming = _parse_naming(record)
            return naming is not None and naming.first_key.id in {key.id for key in self.keyring.list_candidates()}
        return False

    async def _infer_naming(self, first: LogRecord, beginning: Position, end: Position) -> Naming | None:
        """Return the naming of the first authentic record; None if `first` must decide.

        A log that has its beginning lacks its preamble only after a forgery, and the forger may have a retired key from
        the folder. So a record under the key for new records goes first.

        Raises:
            EncryptionKeyMissing: the log has encrypted records, but neither an authentic one nor a preamble.
        """
        has_encrypted, naming = False, None
        may_be_retired = beginning == START and len(self.keyring.list_candidates()) > 1
        prefix = build_key_prefix(self.keyring.require_current()) if may_be_retired else b""
        start = Position(first[0]) if self._last_naming else max(Position(first[0]), self._plain_end)
        async with aclosing(self._scan_records(start, end)) as records:
            async for record in records:
                is_preferred = (record[2] or b"").startswith(prefix)
                if _is_encrypted(record) and (is_preferred or naming is None):
                    found = infer_naming(self.keyring, record)
                    if found is not None and is_preferred:
                        return found
                    naming = naming or found
                has_encrypted = has_encrypted or _is_encrypted(record)
                if not has_encrypted:
                    self._plain_end = Position(record[0] + 1)
        if has_encrypted and naming is None and _parse_naming(first) is None:
            raise EncryptionKeyMissing(
                "the topic has lost its beginning, and no loaded key fits its records; add all earlier keys"
            )
        return naming

    async def _append_preamble(self, log_id: str) -> None:
        if not self._writes:
            raise LogRefused("the topic is empty, and a read-only replica can't encrypt it; start a store that writes")
        # A log that has lost all records keeps its naming, because other replicas may still write with it.
        naming = self._last_naming or choose_naming(self.keyring.require_current(), log_id)
        try:
            async with self._appending:
                await self._inner.append(build_preamble(naming), timeout_seconds=PREAMBLE_SECONDS)
        except (OutcomeUnknown, RecordTooLarge) as error:
            raise LogUnavailable(f"the first records of the encrypted topic were not acknowledged: {error}") from error

    def _require_ciphers(self) -> _Ciphers:
        if self._ciphers is None:
            raise LogUnavailable("the log must be opened first")
        return self._ciphers

    # --- records ---

    def read(self, start: Position) -> AsyncGenerator[Batch, None]:
        """See `SharedLog.read`. It also raises `EncryptionKeyMissing`."""
        return self._decrypt(self._inner.read(start), start, self.counters, self.displacements)

    def scan(self, start: Position = START) -> AsyncGenerator[Batch, None]:
        """See `SharedLog.scan`."""
        return self._decrypt(self._inner.scan(start), start, LogCounters(), None)

    async def _decrypt(
        self,
        batches: AsyncGenerator[Batch, None],
        start: Position,
        counters: LogCounters,
        displacements: Displacements | None,
    ) -> AsyncGenerator[Batch, None]:
        async with aclosing(batches):
            ciphers, position, has_gap = self._require_ciphers(), start, False
            if is_replay := start == START and displacements is not None:
                ciphers.decrypter.begin_replay()
            async for batch in batches:
                if has_preamble(batch) and batch.records[0][0] > START:
                    await self._check_naming(ciphers)
                has_gap = has_gap or batch.position - position > len(batch.records)
                ciphers.decrypter.is_behind_gap = is_replay and has_gap and position < self._opened_end
                position = batch.position
                yield ciphers.decrypter.decrypt(batch, counters, displacements)

    async def _check_naming(self, ciphers: _Ciphers) -> None:
        """Follow a new replica that has found the log without any record, and has chosen another first key.

        Otherwise a key would have two names, and its value would outlive its deletion.
        """
        if await self._inner.beginning() == START:
            return
        found = await self._read_beginning()
        if found is not None and found.naming != ciphers.naming and found.naming.tag == ciphers.naming.tag:
            ciphers.adopt(found.naming)
            self._last_naming = found.naming

    async def confirm_keys(self) -> None:
        """See `SharedLog.confirm_keys`. A lost beginning explains a missing announcement."""
        decrypter = self._require_ciphers().decrypter
        unannounced = decrypter.presumed.keys() - self.keyring.needed.keys() - {self.keyring.require_current().id}
        if unannounced and decrypter.has_endorsed and await self._inner.beginning() == START:
            self.keyring.refuted |= unannounced
            raise LogTruncated(
                f"the topic has not announced the keys {sorted(unannounced)}, so it is read again without them; if "
                "their records are real, choose such a key for new records, and restart all replicas"
            )
        self.keyring.require(*decrypter.presumed.values())
        decrypter.used_keys.update(decrypter.presumed)
        decrypter.presumed.clear()

    def note_snapshot(self, own_records: Iterable[LogRecord]) -> None:
        """See `SharedLog.note_snapshot`."""
        for _, key, value, _ in own_records:
            if key is not None and key.startswith(ANNOUNCEMENT_PREFIX):
                self._require_ciphers().decrypter.note_announcement(value)

    def hide_name(self, key: bytes) -> bytes:
        """See `SharedLog.hide_name`."""
        return self._require_ciphers().encrypter.hide_name(key)

    async def append(self, entries: Sequence[Entry], *, timeout_seconds: float) -> Offset:
        """See `SharedLog.append`."""
        return await self._append_unfenced(entries, asyncio.get_running_loop().time() + timeout_seconds)

    async def _append_unfenced(self, entries: Sequence[Entry], deadline: float) -> Offset:
        ciphers = self._require_ciphers()
        batch, new_keys = ciphers.encrypt(entries, room_bytes=None if self._has_leader else self._limit_bytes)
        async with self._appending:
            first = await self._inner.append(batch, timeout_seconds=deadline - asyncio.get_running_loop().time())
        return self._note_appended(ciphers, batch, first, new_keys, added_records=len(batch) - len(entries))

    def _note_appended(
        self, ciphers: _Ciphers, batch: Sequence[Entry], first: Offset, new_keys: list[KeyLabel], *, added_records: int
    ) -> Offset:
        """Note that the log has a batch of `_Ciphers.encrypt`. Return the offset of the caller's first entry."""
        if added_records:
            ciphers.decrypter.has_guards |= batch[0] in GUARDS
            ciphers.decrypter.announced.update((key.id, key) for key in new_keys)
        if self.displacements.by_name:  # a leader plans its next batch before its reader has this one
            for offset, entry in enumerate(batch, first):
                self.displacements.note_authentic(entry.key, offset)
        return Offset(first + added_records)

    def fenced_writer(self) -> FencedWriter:
        """See `SharedLog.fenced_writer`."""
        writer = self._inner.fenced_writer()
        writer.wrap_appends(lambda append_batch: functools.partial(self._append_fenced, append_batch))
        return writer

    async def _append_fenced(
        self, append_batch: AppendBatch, entries: Sequence[Entry], producer: ProducerIdentity, deadline: float
    ) -> Appended:
        ciphers = self._require_ciphers()
        may_announce = not self._has_leader or entries[0].key == BATCH_HEADER_KEY  # a claim is no leader's batch
        batch, new_keys = ciphers.encrypt(entries, room_bytes=self._limit_bytes if may_announce else None)
        first, time_ms = await append_batch(batch, producer, deadline)
        return self._note_appended(ciphers, batch, first, new_keys, added_records=len(batch) - len(entries)), time_ms

    # --- passed on ---

    @property
    def acknowledged_end(self) -> Position:
        """See `SharedLog`."""
        return self._inner.acknowledged_end

    @property
    def shows_only_durable_records(self) -> bool:
        """See `SharedLog`."""
        return self._inner.shows_only_durable_records

    @property
    def echo_warning(self) -> str:
        """See `SharedLog`."""
        return self._inner.echo_warning

    @property
    def read_problem(self) -> str:
        """See `SharedLog`."""
        return self._inner.read_problem

    @property
    def broker_zone(self) -> str:
        """See `SharedLog`."""
        return self._inner.broker_zone

    @property
    def token_outage(self) -> Outage | None:
        """See `SharedLog`."""
        return self._inner.token_outage

    async def count_other_partitions_in_use(self) -> int:
        """See `SharedLog`."""
        return await self._inner.count_other_partitions_in_use()

    async def check_fence(self, *, timeout_seconds: float) -> None:
        """See `SharedLog.check_fence`."""
        await self._inner.check_fence(timeout_seconds=timeout_seconds)

    async def close(self) -> None:
        """See `SharedLog.close`."""
        await self._inner.close()

    @asynccontextmanager
    async def _query(self) -> AsyncIterator[None]:
        yield  # the inner log counts the query, and limits its time

    async def _describe(self) -> LogDescription:
        return replace(await self._inner.describe(), record_growth_bytes=GROWTH_BYTES)

    async def _find_end(self) -> Position:
        return await self._inner.end()

    async def _find_beginning(self) -> Position:
        return await self._inner.beginning()

    async def _find_stable_end(self) -> Position:
        return await self._inner.stable_end()

    async def _find_id(self) -> str | None:
        return await self._inner.identify()


def _is_encrypted(record: LogRecord) -> bool:
    return (record[1] or b"").startswith(ENCRYPTED_PREFIX)


def _parse_naming(record: LogRecord) -> Naming | None:
    """Return the naming in the first record of a preamble; None for other records. Raises `LogRefused`."""
    _, key, value, _ = record
    return parse_naming(value) if key is not None and key.startswith(PREAMBLE_PREFIX) else None


def _is_neutral(record: LogRecord) -> bool:
    """Return whether a record says nothing about the log: a barrier, a guard, or a malformed part of a preamble."""
    key, value = record[1] or b"", record[2]
    if key.startswith(PREAMBLE_PREFIX):
        return not is_preamble(key, value)
    return key == BARRIER_KEY or is_preamble(key, value)
