"""Elects the active operator with a Lease, following client-go's `tools/leaderelection`.

Call `acquire`, run `hold` during the work, and call `release` after the work has stopped.

- Clocks are never compared. A Lease expires when this process has seen no change for its duration.
- Each write names the version that it replaces, so only one of two candidates wins.

`kubernetes.aio.leaderelection` is not used: it does not release the Lease on stop, and its requests have no deadline.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final, Protocol, TypeVar

from sharedlogkv_operator.core.errors import KubeFailure, KubeUnavailable, OperatorError
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.logs import log

_T = TypeVar("_T")

DURATION_SECONDS: Final = 15
"""Time after which other operators may take a Lease that was not renewed."""

RENEW_DEADLINE_SECONDS: Final = 10.0
"""The holder stops after this time without a renewal, well before the Lease expires."""

RENEW_SECONDS: Final = 2.0
STANDBY_POLL_SECONDS: Final = 4.0

REQUEST_SECONDS: Final = 3.0
"""A request without an answer is given up after this time. So the deadline leaves room for two more attempts."""

RETRY_SECONDS: Final = 1.0
"""Least time between the beginnings of two attempts to renew."""


@dataclass(frozen=True, slots=True)
class LeaseView:
    """The fields of a Lease that the election uses.

    Attributes:
        holder: identity of the holder; empty if the Lease is free.
        duration_seconds: time after which an unchanged Lease expires.
        transitions: number of changes of the holder.
        acquired: time at which the holder acquired the Lease.
        version: the resourceVersion.
    """

    holder: str
    duration_seconds: float
    transitions: int
    acquired: str
    version: str


def parse_lease(body: JsonObject) -> LeaseView:
    """Parse a Lease. Missing fields get the values of a free Lease."""
    spec, metadata = body.get("spec"), body.get("metadata")
    assert isinstance(metadata, Mapping), "every object has metadata"
    fields = spec if isinstance(spec, Mapping) else {}
    duration, transitions = fields.get("leaseDurationSeconds"), fields.get("leaseTransitions")
    return LeaseView(
        holder=str(fields.get("holderIdentity") or ""),
        duration_seconds=duration if isinstance(duration, int) else DURATION_SECONDS,
        transitions=transitions if isinstance(transitions, int) else 0,
        acquired=str(fields.get("acquireTime") or ""),
        version=str(metadata["resourceVersion"]),
    )


def may_hold(lease: LeaseView | None, me: str, *, unchanged_seconds: float) -> bool:
    """Return True if the Lease is missing, free, held by `me`, or expired."""
    if lease is None or lease.holder in ("", me):
        return True
    return unchanged_seconds >= lease.duration_seconds


def build_lease(lease: LeaseView | None, holder: str, *, namespace: str, name: str, now: datetime) -> dict[str, object]:
    """Return the manifest that replaces `lease`, or creates the Lease. An empty holder releases it."""
    moment = now.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    is_kept = lease is not None and lease.holder == holder
    metadata: dict[str, object] = {"namespace": namespace, "name": name}
    if lease is not None:
        metadata["resourceVersion"] = lease.version
    spec: dict[str, object] = {
        "holderIdentity": holder,
        "leaseDurationSeconds": DURATION_SECONDS if holder else 1,
        "acquireTime": lease.acquired if lease is not None and is_kept and lease.acquired else moment,
        "renewTime": moment,
        "leaseTransitions": 0 if lease is None else lease.transitions + (holder not in ("", lease.holder)),
    }
    return {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec}


class LeaseLost(OperatorError):
    """Another operator may be active, so this process must exit."""


class LeaseClient(Protocol):
    """Access to Leases. A call that fails raises `KubeUnavailable` or `KubeRefused`."""

    async def get_lease(self, namespace: str, name: str) -> JsonObject | None:
        """Return the Lease, or None if it does not exist."""
        ...

    async def write_lease(self, manifest: JsonObject) -> JsonObject:
        """Replace the Lease if the manifest has a resourceVersion, otherwise create it. Return the result.

        Raises:
            KubeUnavailable: another operator wrote first.
        """
        ...


class LeaseHolder:
    """A candidate in the election."""

    def __init__(self, client: LeaseClient, *, namespace: str, name: str, me: str, now: Callable[[], datetime]) -> None:
        """Create a candidate in the running event loop. `me` must be unique. `now` only fills the timestamps."""
        self._client = client
        self._namespace = namespace
        self._name = name
        self._me = me
        self._now = now
        self._clock = asyncio.get_running_loop().time
        self._seen: LeaseView | None = None
        self._seen_at = 0.0
        self._renewed_at = 0.0
        self._ticked_at = self._clock()
        self.is_leading = False

    @property
    def is_standby(self) -> bool:
        """True if this candidate has read the Lease and waits for it."""
        return not self.is_leading and self._seen is not None

    @property
    def tick_age_seconds(self) -> float:
        """Time since the last attempt to acquire or renew the Lease."""
        return self._clock() - self._ticked_at

    async def acquire(self) -> None:
        """Wait until this candidate holds the Lease."""
        while not await self._try_to_hold():  # noqa: ASYNC110 -- polls the API server
            await asyncio.sleep(STANDBY_POLL_SECONDS)
        self.is_leading = True
        log.info("leading", lease=f"{self._namespace}/{self._name}", identity=self._me)

    async def hold(self) -> None:
        """Renew the Lease until cancelled.

        Raises:
            LeaseLost: the deadline has passed, or another operator holds the Lease.
        """
        try:
            while True:
                async with asyncio.timeout_at(self._renewed_at + RENEW_DEADLINE_SECONDS):
                    await asyncio.sleep(RENEW_SECONDS)
                    if await self._try_to_hold(reads_first=False):  # Usually the last version is still current.
                        continue
                    while not await self._try_to_hold():
                        if self._seen is not None and self._seen.holder not in ("", self._me):
                            raise LeaseLost(f"the Lease is now held by {self._seen.holder}")
                        await asyncio.sleep(max(0.0, RETRY_SECONDS - self.tick_age_seconds))
        except TimeoutError:
            raise LeaseLost(f"the Lease could not be renewed within {RENEW_DEADLINE_SECONDS:g} s") from None
        finally:
            self.is_leading = False

    async def release(self) -> None:
        """Free the Lease for the next operator. The work and `hold` must have ended."""
        if self._seen is None or self._seen.holder != self._me:
            return
        try:
            await self._write(self._seen, "", timeout_seconds=RENEW_SECONDS)
        except KubeFailure as error:
            log.warning("the Lease was not released and will expire", error=str(error))

    async def _try_to_hold(self, *, reads_first: bool = True) -> bool:
        """Try to create, renew or take the Lease. Return True on success."""
        self._ticked_at = began = self._clock()
        try:
            if reads_first:
                body = await _limit(self._client.get_lease(self._namespace, self._name), REQUEST_SECONDS)
                self._observe(None if body is None else parse_lease(body))
            if not may_hold(self._seen, self._me, unchanged_seconds=self._clock() - self._seen_at):
                return False
            await self._write(self._seen, self._me, timeout_seconds=REQUEST_SECONDS)
        except KubeFailure as error:
            log.warning("the Lease was not renewed or taken", error=str(error))
            return False
        self._renewed_at = began  # Other operators see the renewal later, so their deadline is later.
        return True

    async def _write(self, found: LeaseView | None, holder: str, *, timeout_seconds: float) -> None:
        manifest = build_lease(found, holder, namespace=self._namespace, name=self._name, now=self._now())
        self._observe(parse_lease(await _limit(self._client.write_lease(manifest), timeout_seconds)))

    def _observe(self, found: LeaseView | None) -> None:
        if found != self._seen:
            self._seen, self._seen_at = found, self._clock()


async def _limit(request: Awaitable[_T], timeout_seconds: float) -> _T:
    """Return the answer to a request, or raise `KubeUnavailable` after the timeout."""
    try:
        async with asyncio.timeout(timeout_seconds):
            return await request
    except TimeoutError:
        raise KubeUnavailable(f"the API server gave no answer within {timeout_seconds:g} s") from None
