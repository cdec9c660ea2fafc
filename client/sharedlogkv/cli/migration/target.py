"""Writes to the target of a copy.

The target has a *marker* key from the first write until the copy is verified. Its value names the source and the run of
the command. Each transaction compares the marker, and writes it again. Therefore:

- A later run recognizes an unfinished copy, and may delete it.
- A key that is newer than the marker is the work of another client. Then a later run deletes nothing.
- Once a later run has begun, no write of an earlier run succeeds.
"""

import abc
import asyncio
import secrets
from collections.abc import Iterator, Sequence
from typing import ClassVar, Final

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.migration.gateway import CallRefused, Gateway, Message, encode_bytes, revision_of
from sharedlogkv.cli.migration.snapshot import KeyValue, Snapshot
from sharedlogkv.cli.terminal.progress_bar import show_phase
from sharedlogkv.cli.terminal.text import escape_bytes, format_count, shorten

MARKER_KEY: Final = b"sharedlog.dev/unfinished-copy"

TRANSACTION_KEYS: Final = 127
"""etcd allows 128 operations in a transaction, and the marker takes one."""
TRANSACTION_BYTES: Final = 512 << 10

MAX_FILLER_WRITES: Final = 100_000
"""etcd's revision rises only by one for each write. A larger distance takes too long, and needs `etcdutl`."""
_PARALLEL_WRITES: Final = 64
_ENCODED_MARKER_KEY: Final = encode_bytes(MARKER_KEY)


class Target(abc.ABC):
    """The server that gets the copy. Call `begin` first, and `finish` last.

    Attributes:
        spare_revisions: the copy begins this many revisions above the source, which may advance meanwhile.
    """

    spare_revisions: ClassVar[int]

    def __init__(self, gateway: Gateway) -> None:
        self.gateway = gateway
        self._marker_value = b""

    @abc.abstractmethod
    async def check_can_raise_revision(self, revision: int) -> None:
        """Raise `CommandFailed` if `raise_revision` would fail. Change nothing."""

    @abc.abstractmethod
    async def raise_revision(self, revision: int) -> None:
        """Make the server's revision at least `revision`."""

    async def begin(self, source: Snapshot) -> None:
        """Write the marker, and delete an unfinished copy of the same source.

        Raises:
            CommandFailed: the target has other keys, or can't continue the source's revisions. Nothing was changed.
        """
        present = await Snapshot.take(self.gateway)
        marker = await present.get(MARKER_KEY)
        origin = f"cluster {source.cluster_id}, run ".encode()
        if present.key_count and (marker is None or not marker.value.startswith(origin)):
            raise self._build_not_empty_error(f"it has {format_count(present.key_count, 'key')}")
        leftovers = [] if marker is None else await self._list_leftovers(present, marker)
        await self.check_can_raise_revision(source.revision)
        self._marker_value = origin + secrets.token_hex(8).encode()
        is_unchanged = {"target": "MOD", "mod_revision": str(0 if marker is None else marker.mod_revision)}
        await self._replace_marker(self._marker_value, compare={"key": _ENCODED_MARKER_KEY, **is_unchanged})
        if leftovers:
            await self._delete(leftovers)

    async def put(self, items: Sequence[KeyValue]) -> None:
        """Write keys in as few transactions as possible."""
        for group in _split_into_transactions(items):
            try:
                await self._transact([_build_put(each.key, each.value, each.lease) for each in group])
            except CallRefused as error:
                keys = f"{format_count(len(group), 'key')}, starting at {_describe(group[0])}"
                raise CommandFailed(f"can't write {keys}: {error}", error.status) from error

    async def finish(self) -> int:
        """Compact, so that watches from the source's revisions list again. Remove the marker. Return the revision."""
        await self._compact()
        return await self._replace_marker(None, compare=self._build_compare())

    async def mark_verification_failed(self) -> None:
        """Keep later runs from deleting the target's keys, because some may belong to another client."""
        await self._replace_marker(b"failed its verification", compare=self._build_compare())

    async def _replace_marker(self, value: bytes | None, *, compare: Message) -> int:
        """Write the marker, or delete it for None. It is no error if an earlier attempt of this call has done so."""
        change = _build_delete(MARKER_KEY) if value is None else _build_put(MARKER_KEY, value)
        response = await self.gateway.call("kv/txn", compare=[compare], success=[change])
        if not response.get("succeeded"):
            marker = await (await Snapshot.take(self.gateway)).get(MARKER_KEY)
            if (None if marker is None else marker.value) != value:
                raise self._build_displaced_error()
        return revision_of(response)

    async def _list_leftovers(self, present: Snapshot, marker: KeyValue) -> list[KeyValue]:
        leftovers = [each async for page in present.read_pages(keys_only=True) for each in page]
        for each in leftovers:
            if each.mod_revision > marker.mod_revision:
                raise self._build_not_empty_error(
                    f"another client has written {_describe(each)} after an unfinished copy"
                )
        return [each for each in leftovers if each.key != MARKER_KEY]

    async def _delete(self, leftovers: Sequence[KeyValue]) -> None:
        with show_phase("deleting the unfinished copy", len(leftovers)) as advance:
            for group in _split_into_transactions(leftovers):
                await self._transact([_build_delete(each.key) for each in group])
                advance(len(group))
        await self._compact()  # until then, the deleted values count against etcd's quota

    async def _compact(self) -> None:
        revision = await self._transact([])
        try:
            await self.gateway.call("kv/compaction", revision=str(revision), physical=True)
        except CallRefused as error:
            if error.reason != "required revision has been compacted":  # by an earlier attempt of this call
                raise

    async def _transact(self, operations: list[Message]) -> int:
        """Run the operations if the marker is still ours, and return the new revision."""
        success = [*operations, _build_put(MARKER_KEY, self._marker_value)]
        response = await self.gateway.call("kv/txn", compare=[self._build_compare()], success=success)
        if not response.get("succeeded"):
            raise self._build_displaced_error()
        return revision_of(response)

    def _build_compare(self) -> Message:
        return {"key": _ENCODED_MARKER_KEY, "target": "VALUE", "value": encode_bytes(self._marker_value)}

    def _build_displaced_error(self) -> CommandFailed:
        message = f"another copy to {self.gateway.name} has begun, so this one ends"
        return CommandFailed(message, ExitStatus.CONDITION_FAILED)

    def _build_not_empty_error(self, cause: str) -> CommandFailed:
        message = f"{self.gateway.name} is not empty: {cause}; use a new one, or delete its keys"
        return CommandFailed(message, ExitStatus.CONDITION_FAILED)


class StoreTarget(Target):
    """A store. It raises its revision in one step."""

    spare_revisions = 10_000

    async def check_can_raise_revision(self, revision: int) -> None:
        """See `Target`. Only a store of an earlier release fails."""
        try:
            await self.raise_revision(1)  # every store has this revision
        except CallRefused as error:
            if error.status is ExitStatus.ACCESS_DENIED:
                raise
            raise CommandFailed(f"{error}; check that all its replicas run this release", error.status) from error

    async def raise_revision(self, revision: int) -> None:
        """See `Target`."""
        await self.gateway.call("sharedlogkv/raise-revision", revision=str(revision))


class EtcdTarget(Target):
    """An etcd. Its revision is raised by writes of the marker."""

    spare_revisions = 1000

    async def check_can_raise_revision(self, revision: int) -> None:
        """See `Target`."""
        present = (await Snapshot.take(self.gateway)).revision
        if revision - present > MAX_FILLER_WRITES:
            raise CommandFailed(
                f"etcd is at revision {present} and the store at {revision}, so clients would see the revision fall; "
                "run `etcdctl snapshot save FILE`, start each member on the result of "
                f"`etcdutl snapshot restore FILE --bump-revision {revision} --mark-compacted`, and export again",
                ExitStatus.CONDITION_FAILED,
            )

    async def raise_revision(self, revision: int) -> None:
        """See `Target`."""
        missing = revision - await self._transact([])
        if missing <= 0:
            return
        with show_phase("raising etcd's revision", missing, "revision") as advance:
            while count := min(missing, _PARALLEL_WRITES):
                await asyncio.gather(*(self._transact([]) for _ in range(count)))
                missing -= count
                advance(count)


def _split_into_transactions(items: Sequence[KeyValue]) -> Iterator[list[KeyValue]]:
    group, group_bytes = list[KeyValue](), 0
    for item in items:
        size_bytes = len(item.key) + len(item.value)
        if group and (len(group) == TRANSACTION_KEYS or group_bytes + size_bytes > TRANSACTION_BYTES):
            yield group
            group, group_bytes = [], 0
        group.append(item)
        group_bytes += size_bytes
    if group:
        yield group


def _build_put(key: bytes, value: bytes, lease: int = 0) -> Message:
    return {"request_put": {"key": encode_bytes(key), "value": encode_bytes(value), "lease": str(lease)}}


def _build_delete(key: bytes) -> Message:
    return {"request_delete_range": {"key": encode_bytes(key)}}


def _describe(item: KeyValue) -> str:
    return f"'{shorten(escape_bytes(item.key), 200)}'"
