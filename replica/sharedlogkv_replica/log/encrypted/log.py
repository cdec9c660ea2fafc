"""The wrapper that encrypts a log. A log is encrypted from its first record, or never.

`open` looks at the first record, apart from barriers:

| first record | `open` |
|---|---|
| none | appends a preamble, and looks again |
| a preamble | takes its naming |
| an encrypted one, because the beginning is lost | infers the naming; the next batch repeats the preamble's guards |
| a plain one | raises `TopicNotEncrypted` |

A replica announces its key in front of its first batch. So a replica that never becomes Ready writes nothing.
If the log has lost the announcement of another key in use, the replica repeats that announcement too.
"""

import asyncio
import functools
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace
from typing import Final

from sharedlogkv.kafka.tokens import Outage
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.keys import ENCRYPTED_PREFIX, PREAMBLE_PREFIX
from sharedlogkv_replica.core.records import BARRIER_KEY, START, Batch, Entry, LogRecord, Offset, Position
from sharedlogkv_replica.errors import (
    EncryptionKeyMissing,
    LogRefused,
    LogUnavailable,
    OutcomeUnknown,
    RecordTooLarge,
    TopicNotEncrypted,
)
from sharedlogkv_replica.log.base import LogDescription, SharedLog
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.encrypted.preamble import (
    GUARDS,
    Naming,
    build_preamble,
    choose_naming,
    is_preamble,
    parse_naming,
)
from sharedlogkv_replica.log.encrypted.record_cipher import (
    ANNOUNCEMENT_PREFIX,
    GROWTH_BYTES,
    Decrypter,
    Encrypter,
    build_announcement,
    infer_naming,
)
from sharedlogkv_replica.log.fenced_writer import AppendBatch, Appended, FencedWriter
from sharedlogkv_replica.log.keyring import KeyLabel, Keyring

PREAMBLE_SECONDS: Final = 30.0
"""Time to find or to append the preamble. It is enough for new connections over a slow link."""


class _Ciphers:
    """The ciphers of a log from one `open` to the next. Raises `EncryptionKeyMissing`."""

    def __init__(self, keyring: Keyring, naming: Naming, *, has_guards: bool) -> None:
        keyring.require(naming.first_key)
        self._keyring = keyring
        self._key = keyring.require_current()
        self._has_guards = has_guards
        self.decrypter = Decrypter(keyring, naming.tag)
        self.adopt(naming)

    def adopt(self, naming: Naming) -> None:
        """Use this naming for new records, and forget all announcements. The tag must stay the same."""
        self.naming = naming
        self._encrypter = Encrypter(self._keyring, naming, self._key)
        self.decrypter.announced_ids.clear()
        self.decrypter.announced_ids.add(naming.first_key.id)

    def prepare_batch(self) -> list[KeyLabel]:
        """Take the keyring's current key for the next batch. Return the keys that this batch must announce."""
        key = self._keyring.require_current()
        if key.id != self._key.id:
            self._key, self._encrypter = key, Encrypter(self._keyring, self.naming, key)
        keys = {**self.decrypter.used_keys, self._key.id: self._key}
        return [key for key in keys.values() if key.id not in self.decrypter.announced_ids]

    def encrypt(self, entries: Sequence[Entry], new_keys: Sequence[KeyLabel]) -> Sequence[Entry]:
        """Return the batch to append. Guards that the log may lack, and the announcements of `new_keys`, come first.

        A lone barrier stays plain. It has no secret, and a log may acknowledge the barrier of a fence unwritten.
        """
        if len(entries) == 1 and entries[0].key == BARRIER_KEY:
            return entries
        batch = self._encrypter.encrypt(entries)
        if new_keys:
            with_first_key = Encrypter(self._keyring, self.naming, self.naming.first_key)
            batch[:0] = with_first_key.encrypt([build_announcement(key) for key in new_keys])
        return batch if self._has_guards else [*GUARDS, *batch]

    def note_appended(self, first: Offset, new_keys: Sequence[KeyLabel], *, added_records: int) -> Offset:
        """Note that the log has a batch of `encrypt`. Return the offset of the caller's first entry."""
        if added_records:
            self._has_guards = True
            self.decrypter.announced_ids.update(key.id for key in new_keys)
        return Offset(first + added_records)


class EncryptedLog(SharedLog):
    """Encrypts all records of another log.

    Args:
        inner: the log that stores the records. It counts all calls, limits their time, and notices its replacement.
        keyring: the keys.
        writes: False if the store is only read. Then `open` refuses an empty log.
    """

    keyring: Keyring

    def __init__(self, inner: SharedLog, keyring: Keyring, *, writes: bool = True) -> None:
        super().__init__("the log", expected_id=None, query_timeout_seconds=None)
        self.counters, self.throttle = inner.counters, inner.throttle
        self.own_batches, self.standby_pace = inner.own_batches, inner.standby_pace
        self.keyring = keyring
        self._inner = inner
        self._writes = writes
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
        self._ciphers, self._last_naming = ciphers, ciphers.naming
        return replace(description, record_growth_bytes=GROWTH_BYTES)

    async def _read_beginning(self) -> _Ciphers | None:
        """Return the ciphers that the log's first record calls for; None if the log is empty."""
        end = max(await self._inner.end(), self._inner.acknowledged_end)
        if await self._inner.beginning() >= end:
            return None
        async with aclosing(self._inner.scan()) as batches:
            async for batch in batches:
                for record in batch.records:
                    if (ciphers := self._examine(record)) is not None:
                        return ciphers
                if batch.position >= end:
                    return None
        raise LogUnavailable("the log was closed")

    def _examine(self, record: LogRecord) -> _Ciphers | None:
        """Return the ciphers for a log that begins with `record`; None if the record does not tell."""
        _, key, value, header = record
        key = key or b""
        if key.startswith(PREAMBLE_PREFIX):
            naming = parse_naming(value)
            return None if naming is None else _Ciphers(self.keyring, naming, has_guards=True)
        if key.startswith(ENCRYPTED_PREFIX):
            naming = infer_naming(self.keyring, key, header if value is None else value)
            if naming is None:
                raise EncryptionKeyMissing(
                    "the topic has lost its beginning, and no loaded key fits its first record; add all earlier keys"
                )
            return _Ciphers(self.keyring, naming, has_guards=False)
        if key == BARRIER_KEY or is_preamble(key, value):
            return None
        raise TopicNotEncrypted(
            "the replica has encryption keys, but the topic is plain; start it without the keys, and move the store to "
            "a new topic with `kubectl slkv rescue`, or with a backup"
        )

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
        return self._decrypt(self._inner.read(start), self.counters)

    def scan(self, start: Position = START) -> AsyncGenerator[Batch, None]:
        """See `SharedLog.scan`."""
        return self._decrypt(self._inner.scan(start), LogCounters())

    async def _decrypt(
        self, batches: AsyncGenerator[Batch, None], counters: LogCounters
    ) -> AsyncGenerator[Batch, None]:
        async with aclosing(batches):
            ciphers = self._require_ciphers()
            async for batch in batches:
                known_preambles = ciphers.decrypter.preamble_records
                plain = ciphers.decrypter.decrypt(batch, counters)
                if ciphers.decrypter.preamble_records > known_preambles and batch.records[0][0] > START:
                    await self._check_naming(ciphers)
                yield plain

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

    def note_snapshot(self, own_records: Iterable[LogRecord]) -> None:
        """See `SharedLog.note_snapshot`."""
        for _, key, value, _ in own_records:
            if key is not None and key.startswith(ANNOUNCEMENT_PREFIX):
                self._require_ciphers().decrypter.note_announcement(value)

    async def append(self, entries: Sequence[Entry], *, timeout_seconds: float) -> Offset:
        """See `SharedLog.append`."""
        return await self._append_unfenced(entries, asyncio.get_running_loop().time() + timeout_seconds)

    async def _append_unfenced(self, entries: Sequence[Entry], deadline: float) -> Offset:
        ciphers = self._require_ciphers()
        new_keys = ciphers.prepare_batch()
        batch = ciphers.encrypt(entries, new_keys)
        async with self._appending:
            first = await self._inner.append(batch, timeout_seconds=deadline - asyncio.get_running_loop().time())
        return ciphers.note_appended(first, new_keys, added_records=len(batch) - len(entries))

    def fenced_writer(self) -> FencedWriter:
        """See `SharedLog.fenced_writer`."""
        writer = self._inner.fenced_writer()
        writer.wrap_appends(lambda append_batch: functools.partial(self._append_fenced, append_batch))
        return writer

    async def _append_fenced(
        self, append_batch: AppendBatch, entries: Sequence[Entry], producer: ProducerIdentity, deadline: float
    ) -> Appended:
        ciphers = self._require_ciphers()
        new_keys = ciphers.prepare_batch()
        batch = ciphers.encrypt(entries, new_keys)
        first, timestamp_ms = await append_batch(batch, producer, deadline)
        return ciphers.note_appended(first, new_keys, added_records=len(batch) - len(entries)), timestamp_ms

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
