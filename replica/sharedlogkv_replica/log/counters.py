"""Counters of a log handle, as plain numbers. The counter `x` is the metric `slkv_replica_log_x` (metrics.py).

Each counter of attempts has a counter of failures beside it, so that an alert can use their ratio.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from sharedlogkv_replica.errors import Fenced, LogRefused, LogUnavailable, OutcomeUnknown, RecordTooLarge

OUTCOMES: Final[Mapping[type[BaseException], str]] = {
    LogUnavailable: "unavailable",
    OutcomeUnknown: "unknown",
    asyncio.CancelledError: "unknown",
    LogRefused: "refused",
    RecordTooLarge: "too_large",
    Fenced: "fenced",
}
"""Outcome of a failed append or claim, by its exception."""

FAILURES: Final = tuple(OUTCOMES)


def outcome_of(failure: BaseException) -> str:
    """Return the outcome that one of the `FAILURES` means."""
    return next(outcome for kind, outcome in OUTCOMES.items() if isinstance(failure, kind))


def _no_failures() -> dict[str, int]:
    return dict.fromkeys(OUTCOMES.values(), 0)


@dataclass(slots=True)
class LogCounters:
    """Counters since the handle was created; they only rise. They belong to the event loop.

    Attributes:
        appends: calls of `append`. This and all following counters include the handle's fenced writers.
        failed_appends: appends that raised an exception, by outcome.
        appended_bytes: encoded size of all acknowledged batches.
        quota_throttled_appends: answers to appends in which the broker has named a pause, because of a quota.
        write_outages: periods in which the log could not be written. Each period counts once, when it starts.
        resends: times that a batch was sent again after a fault, with the same bytes.
        producer_ids: producer ids obtained: one for the first append, and one after each id that was retired.
        abandoned_batches: batches whose outcome was still unknown when the writer gave them up.
        fenced_producers: producer ids that were fenced. The log accepts no more batches from them.
        claims: calls of `claim`.
        failed_claims: claims that raised an exception, by outcome.
        fence_tests: tests whether the log refuses the previous epoch. Each claim and each `check_fence` makes one.
        failed_fence_tests: fence tests that did not show a refusal.
        read_batches: batches handed to the consumer of `read`.
        read_records: records in those batches.
        undecodable_records: records that were skipped because they could not be decoded.
        forged_records: records of an encrypted log that were left out because they are not authentic.
        forged_replacements: forged records that may have the key of a real record, which compaction then removes.
        deleted_unread_offsets: offsets that were skipped because their records were deleted before they were read.
        quota_throttled_reads: answers to the reader in which the broker has named a pause, because of a quota.
        read_errors: faults after which the reader has tried again.
        read_outages: periods in which the reader could not fetch. Each period counts once, when it starts.
        queries: questions about the log's id, offsets or settings.
        query_failures: queries that failed.
    """

    appends: int = 0
    failed_appends: dict[str, int] = field(default_factory=_no_failures)
    appended_bytes: int = 0
    quota_throttled_appends: int = 0
    write_outages: int = 0
    resends: int = 0
    producer_ids: int = 0
    abandoned_batches: int = 0
    fenced_producers: int = 0
    claims: int = 0
    failed_claims: dict[str, int] = field(default_factory=_no_failures)
    fence_tests: int = 0
    failed_fence_tests: int = 0
    read_batches: int = 0
    read_records: int = 0
    undecodable_records: int = 0
    forged_records: int = 0
    forged_replacements: int = 0
    deleted_unread_offsets: int = 0
    quota_throttled_reads: int = 0
    read_errors: int = 0
    read_outages: int = 0
    queries: int = 0
    query_failures: int = 0
