"""A replica's part in a move to another topic (ADR 60): as the source of the copy, or as its receiver."""

import secrets
from collections.abc import Iterator
from typing import Final, final

from msgspec.structs import replace

from sharedlogkv.api.status import Successor
from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.leadership.ownership import first_revision_after_take_over
from sharedlogkv_replica.core.lost_revisions import KEPT_GAPS
from sharedlogkv_replica.core.move_pages import PAGE_BYTES, Cursor, Page, PageReader
from sharedlogkv_replica.core.move_source import MoveSource
from sharedlogkv_replica.core.reads.read_consistency import ConsistencyLevel
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.writes.restores import COPIED_PART_BYTES, BeginCopy, LoadCopy, OpenCopy, Part, RestoreStep
from sharedlogkv_replica.core.writes.transactions import Transaction, TransactionResult
from sharedlogkv_replica.errors import NotReady, RecordTooLarge, RestoreRefused
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.state.content import describe_content, find_content_revision
from sharedlogkv_replica.service.read_waits import ReadOptions, ReadWaits

_STEP_BYTES: Final = 512 << 10
"""Limit of a step with more than one part. The leader plans it without a pause."""


@final
class Moves:
    """Carries out the requests below `/move`. The admin port has checked their callers."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._state = replica.state
        self._run_prefix = secrets.token_hex(4)  # the order of the requests differs between processes
        self._waits = ReadWaits(replica, timeout_seconds=replica.write_timeout_seconds)

    @property
    def page_limit_bytes(self) -> int:
        """Size of the largest page that this replica may be able to load."""
        return PAGE_BYTES + self._replica.item_limit_bytes

    def describe_content(self) -> tuple[str, int]:
        """Return the hash of the content, and the number of keys. Raises `NotReady` without a map."""
        self._require_map()
        return describe_content(self._state), len(self._state.store)

    def _require_map(self) -> None:
        if not self._state.has_map:
            raise NotReady(f"the replica has no map yet: {self._replica.readiness.message}")

    # --- the source ---

    def read_page(self, cursor: Cursor | None) -> tuple[Page, Cursor | None]:
        """Return a page and the cursor of the next one. Without `cursor`, a new copy begins.

        Raises:
            NotReady: the replica has no map.
            RestoreRefused: the map may change, or `cursor` is from another replica.
        """
        state = self._state
        self._require_map()
        if state.is_restoring:
            raise RestoreRefused("the store waits for a restore, so it has nothing to copy; finish the restore first")
        if self._replica.write_path.status != "Stopped":
            raise RestoreRefused("the writes are not stopped; POST /writes/stop, and wait until /status shows it")
        if cursor is not None and not cursor.run.startswith(self._run_prefix):
            raise RestoreRefused("the cursor is from another replica, or from before a restart; begin the copy again")
        run = self._run_prefix + secrets.token_hex(4) if cursor is None else cursor.run
        reader = PageReader(state.store, state.accounts, self._replica.window, find_content_revision(state))
        parts, following = reader.read(cursor or Cursor(run))
        return Page(run, parts, self._build_begin(run) if cursor is None else None), following

    def _build_begin(self, run: str) -> BeginCopy:
        state, replica = self._state, self._replica
        content_revision = find_content_revision(state)
        revision = Revision(max(replica.revision, content_revision))
        first_revision = first_revision_after_take_over(revision, now_us=clock.unix_us())
        earlier = state.parts.find_source(replica.log_id)
        gaps = [*(earlier.gaps if earlier else ()), *(state.lost.skip.gaps if state.lost.skip else ())]
        # If offsets number the changes, reads go on raising the revision. While the log works, these tokens are good.
        if content_revision or not state.follows_log or replica.follower.log_unavailable_seconds:
            gaps.append((revision, first_revision))
        source = MoveSource(state.parts.find_token_id(replica.log_id), content_revision, tuple(gaps[-KEPT_GAPS:]))
        store_id = replica.identity.store_id
        return BeginCopy(run, revision, first_revision, backup_store=store_id, backup_id=run, source=source)

    async def leave(self, successor: Successor, *, content: str | None, is_decided: bool) -> None:
        """See `Switch.leave`."""
        await self._replica.write_path.leave(successor, content=content, is_decided=is_decided)

    # --- the receiver ---

    async def load_page(self, page: Page) -> None:
        """Write a page to the log, and wait until the map has it.

        Raises:
            RestoreRefused: the store awaits no restore, or another copy has begun.
            RecordTooLarge, StoreFull: the store has no room for the page.
            ReplicaError: another error of `Replica.write`.
        """
        state = self._state
        self._require_map()
        if not state.is_restoring:
            raise RestoreRefused("the store awaits no restore, so it takes no copy; move into a new topic")
        await self._catch_up()
        if page.begin is not None:
            source = replace(page.begin.source, target_log_id=self._replica.log_id)
            while not await self._send(replace(page.begin, source=source, cancels=True)):
                pass  # each step deletes one batch of an earlier copy
        for parts in self._divide(page.parts):
            await self._send(LoadCopy(page.run, parts))
        await self._catch_up()

    def _divide(self, parts: list[Part]) -> Iterator[list[Part]]:
        """Yield the parts of each step. Known requests are left out, so that attempts do not fill the window."""
        limit_bytes, window = self._replica.item_limit_bytes, self._replica.window
        assert self._replica.committer is not None, "only a store with a leader awaits a restore"
        overhead_bytes = COPIED_PART_BYTES + self._replica.committer.queue.bound_bytes(b"", None)
        step: list[Part] = []
        step_bytes = 0
        for part in parts:
            if not part.key and window.has_content(part.value or b""):
                continue
            if (item_bytes := len(part.key) + len(part.value or b"")) > limit_bytes:
                raise RecordTooLarge(
                    f"the key {part.key[:80]!r} has {item_bytes} bytes with its value, and the new store takes "
                    f"{limit_bytes}; raise --value-limit-bytes, or max.message.bytes of the new topic"
                )
            size_bytes = overhead_bytes + part.size_bytes
            if step and step_bytes + size_bytes > min(limit_bytes, _STEP_BYTES):
                yield step
                step, step_bytes = [], 0
            step.append(part)
            step_bytes += size_bytes
        yield step

    async def open(self, content: str) -> None:
        """Open the copy to clients. Raises `RestoreRefused` unless it has this content, or was opened with it."""
        self._require_map()
        restore = self._state.parts.restore
        if restore is not None and restore.is_opened_with(content):
            return  # also while the writes are stopped for the next move
        if not self._state.is_restoring:
            raise RestoreRefused("the store is open, and no move with this content has opened it")
        await self._send(OpenCopy(content))
        await self._catch_up()

    async def _send(self, step: RestoreStep) -> bool:
        """Return False if the step must be repeated."""
        result = await self._replica.write(Transaction((step,)))
        return isinstance(result, TransactionResult) and result.succeeded

    async def _catch_up(self) -> None:
        self._replica.require_ready()
        wait = self._waits.begin(None, ReadOptions(self._replica.write_timeout_seconds, ConsistencyLevel.LINEARIZABLE))
        if wait is not None:
            await wait
