"""Counters of the replica's work and its CPU time. The operator scales by them.

The CPU time of the event loop goes to one of four accounts:

| account | work | with more replicas |
|---|---|---|
| `READS` | reads, and deliveries to watches | it is shared |
| `WRITES` | taking writes from clients, and the leader's work | write throughput does not rise |
| `RECORDS` | following the log; also all time of other threads | each replica repeats it |
| `BACKGROUND` | a start, a snapshot for a peer, checks of the map | it ends soon |

Each kind of work calls `book_to`, and the account stays open until another kind calls it. So an account also gets the
system calls and the TLS around its work, which take most of the time. The clock is read only when the account changes.
"""

from collections.abc import Callable
from typing import Final, final

from msgspec import structs

from sharedlogkv.api.status import LoadStatus
from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.records import Batch
from sharedlogkv_replica.replication.resources.meter import Meter

READS: Final = 0
WRITES: Final = 1
RECORDS: Final = 2
BACKGROUND: Final = 3


@final
class LoadMeter:
    """Counters of work; for use on the event loop's thread.

    Attributes:
        applied_bytes: size of the keys and values applied, estimated from one record of each batch.
        measure_clients: returns the figures about clients; set by the server.
        on_client_work: called when the account changes to `READS` or `WRITES`.
    """

    def __init__(self, meter: Meter) -> None:
        self._meter = meter
        self.applied_bytes = 0
        self.measure_clients: Callable[[], LoadStatus] = LoadStatus
        self.on_client_work: Callable[[], None] = lambda: None
        self._started = clock.monotonic()
        self._account = BACKGROUND
        self._account_seconds = [0.0] * 4
        self._booked_seconds = 0.0  # the thread's CPU time at the last booking
        self._waited_seconds = 0.0
        self._waiting_since: float | None = None

    def book_to(self, account: int) -> None:
        """Book the CPU time from now on to `account`."""
        if account != self._account:
            self._book()
            self._account = account
            if account in (READS, WRITES):
                self.on_client_work()

    def _book(self) -> None:
        thread_seconds = self._meter.read_thread_seconds()
        self._account_seconds[self._account] += thread_seconds - self._booked_seconds
        self._booked_seconds = thread_seconds

    def _read_seconds(self, account: int) -> float:
        self._book()
        return self._account_seconds[account]

    def wait_for_batch(self) -> None:
        """Note that the follower waits for the next batch from now on."""
        self._waiting_since = clock.monotonic()

    def end_wait(self) -> None:
        """Note that the next batch has arrived."""
        self.book_to(RECORDS)
        self._waited_seconds = self.fetch_wait_seconds
        self._waiting_since = None

    def begin_batch(self, batch: Batch) -> None:
        """Note that the replica begins to apply a batch."""
        self.book_to(RECORDS)
        if batch.records:
            _, key, value, _ = batch.records[-1]
            self.applied_bytes += len(batch.records) * (len(key or b"") + len(value or b""))

    @property
    def fetch_wait_seconds(self) -> float:
        """Total time in which the follower waited for records, including the current wait."""
        waiting = 0.0 if self._waiting_since is None else clock.monotonic() - self._waiting_since
        return self._waited_seconds + waiting

    @property
    def apply_cpu_seconds(self) -> float:
        """CPU time for fetching, decoding and applying records."""
        other_threads_seconds = self._meter.read_process_seconds() - self._meter.read_thread_seconds()
        return self._read_seconds(RECORDS) + max(0.0, other_threads_seconds)

    @property
    def serve_cpu_seconds(self) -> float:
        """CPU time for reads and watches."""
        return self._read_seconds(READS)

    @property
    def write_cpu_seconds(self) -> float:
        """CPU time for the writes of clients, and for leading."""
        return self._read_seconds(WRITES)

    @property
    def cpu_wait_seconds(self) -> float:
        """Time in which the replica had work, but got no CPU."""
        return self._meter.read_cpu_wait_seconds()

    @property
    def uptime_seconds(self) -> float:
        """Seconds since the start."""
        return clock.monotonic() - self._started

    def status(self, *, applied_records: int) -> LoadStatus:
        """Return the `load` object of the `/status` document.

        Args:
            applied_records: number of records applied since the start.
        """
        return structs.replace(
            self.measure_clients(),
            uptime_seconds=self.uptime_seconds,
            cpu_limit=self._meter.read_cpu_limit(),
            memory_bytes=self._meter.read_resident_bytes(),
            apply_cpu_seconds=self.apply_cpu_seconds,
            applied_records=applied_records,
            applied_bytes=self.applied_bytes,
            fetch_wait_seconds=self.fetch_wait_seconds,
            serve_cpu_seconds=self.serve_cpu_seconds,
            write_cpu_seconds=self.write_cpu_seconds,
            background_cpu_seconds=self._read_seconds(BACKGROUND),
            cpu_wait_seconds=self.cpu_wait_seconds,
        )
