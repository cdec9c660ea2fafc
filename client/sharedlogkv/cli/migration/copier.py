"""Copies all keys, leases, users and roles from one server of etcd's API to another one, and verifies the copy."""

import hashlib
import itertools
from collections.abc import Iterable
from dataclasses import dataclass, field

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.migration.accounts import AccountCopier, CopiedAccounts
from sharedlogkv.cli.migration.gateway import Gateway
from sharedlogkv.cli.migration.leases import SourceLeases, hold_leases, renew_and_verify_leases
from sharedlogkv.cli.migration.snapshot import KeyValue, Snapshot
from sharedlogkv.cli.migration.target import MARKER_KEY, Target
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import show_phase
from sharedlogkv.cli.terminal.text import format_count


@dataclass(frozen=True, slots=True)
class Summary:
    """The result of a copy.

    Attributes:
        keys: number of copied keys.
        leases: number of copied leases.
        expired_keys: number of keys that were left out, because their leases had ended before they were read.
        source_revision: the revision that was copied.
        later_revisions: number of revisions that the source has added during the copy.
        later_keys: number of keys that clients have written in these revisions.
        target_revision: the revision of the target at the end.
        accounts: the users and roles.
    """

    keys: int
    leases: int
    expired_keys: int
    source_revision: int
    later_revisions: int
    later_keys: int
    target_revision: int
    accounts: CopiedAccounts


@dataclass(slots=True)
class _Checksum:
    """The number of keys, and a digest of their names, values and leases in the order of the names."""

    keys: int = 0
    digest: "hashlib._Hash" = field(default_factory=hashlib.sha256)

    def add(self, items: Iterable[KeyValue]) -> None:
        for item in items:
            self.keys += 1
            self.digest.update(b"%d %d %d %b%b" % (item.lease, len(item.key), len(item.value), item.key, item.value))


async def copy_all(source: Gateway, target: Target) -> Summary:
    """Copy the present revision of `source`. Each key gets a revision above that one.

    Raises:
        CommandFailed: a server refuses or is unavailable, the target is not empty, or the copy differs.
    """
    snapshot = await Snapshot.take(source)
    if await snapshot.get(MARKER_KEY):
        raise CommandFailed(f"{source.name} holds an unfinished copy; finish that first", ExitStatus.CONDITION_FAILED)
    leases = await SourceLeases.read(source)
    await target.begin(snapshot)
    try:
        accounts = AccountCopier(source, target.gateway)
        if obstacle := await accounts.prepare():
            streams.note(f"{obstacle}; if you need them, interrupt the command, remove the cause, and repeat it")
        if reused := accounts.describe_reused_users():
            streams.note(reused)
        return await _fill(snapshot, leases, accounts, target)
    except BaseException:
        streams.note(f"{target.gateway.name} holds an unfinished copy; start no client on it")
        raise


async def _fill(snapshot: Snapshot, leases: SourceLeases, accounts: AccountCopier, target: Target) -> Summary:
    await target.raise_revision(snapshot.revision + target.spare_revisions)
    checksum, leased = await _copy_unleased_keys(snapshot, leases, target)
    # Leases come last, so that they need keepalives only for a short time.
    async with hold_leases(target.gateway, leases.ttls):
        await _copy_leased_keys(leased, target)
        await _verify_keys(target, checksum, leases)
        copied_accounts = await accounts.copy()  # after the keys, because a role may bring a quota
        later_revisions, later_keys = await _count_later_changes(snapshot, max_revisions=target.spare_revisions - 1)
        await renew_and_verify_leases(target.gateway, leases.ttls)
        return Summary(
            keys=checksum.keys,
            leases=len(leases.ttls),
            expired_keys=snapshot.key_count - checksum.keys,
            source_revision=snapshot.revision,
            later_revisions=later_revisions,
            later_keys=later_keys,
            target_revision=await target.finish(),
            accounts=copied_accounts,
        )


async def _copy_unleased_keys(
    snapshot: Snapshot, leases: SourceLeases, target: Target
) -> tuple[_Checksum, list[KeyValue]]:
    """Copy the keys without a lease. Return the checksum of all keys, and the keys with a lease."""
    checksum, leased = _Checksum(), list[KeyValue]()
    with show_phase("copying", snapshot.key_count) as advance:
        async for page in snapshot.read_pages():
            live = [item for item in page if not item.lease or await leases.include(item.lease)]
            checksum.add(live)
            leased += [item for item in live if item.lease]
            await target.put([item for item in live if not item.lease])
            advance(len(page))
    return checksum, leased


async def _copy_leased_keys(leased: list[KeyValue], target: Target) -> None:
    """Write keys of different leases in the order of their creation, which is the order of the waiters for a lock."""
    leased.sort(key=lambda item: item.create_revision)
    with show_phase("attaching to leases", len(leased)) as advance:
        for _, neighbours in itertools.groupby(leased, key=lambda item: item.lease):
            items = list(neighbours)
            await target.put(items)
            advance(len(items))


async def _verify_keys(target: Target, expected: _Checksum, leases: SourceLeases) -> None:
    copy, found = await Snapshot.take(target.gateway), _Checksum()
    with show_phase("verifying", copy.key_count - 1) as advance:
        async for page in copy.read_pages():
            items = [item for item in page if item.key != MARKER_KEY]
            found.add(items)
            advance(len(items))
    if found.digest.digest() != expected.digest.digest():
        await renew_and_verify_leases(target.gateway, leases.ttls)  # an ended lease is a cause that a second run cures
        counts = f"{format_count(found.keys, 'key')} instead of {expected.keys:,}"
        difference = "other values" if found.keys == expected.keys else counts
        await target.mark_verification_failed()
        advice = "stop its other clients, delete its keys, and repeat the command"
        raise CommandFailed(f"the copy differs: {copy.gateway.name} has {difference}; {advice}")


async def _count_later_changes(snapshot: Snapshot, *, max_revisions: int) -> tuple[int, int]:
    """Return the number of revisions after `snapshot`, and of the keys that they have written.

    Raises:
        CommandFailed: there are more than `max_revisions`, so the source has used revisions of the copy.
    """
    latest = await Snapshot.take(snapshot.gateway)
    revisions, keys = latest.revision - snapshot.revision, 0
    if revisions > max_revisions:
        problem = f"{latest.gateway.name} has changed {revisions:,} times during the copy"
        raise CommandFailed(f"{problem}; stop its clients first", ExitStatus.CONDITION_FAILED)
    if revisions:
        with show_phase("looking for later writes", latest.key_count) as advance:
            async for page in latest.read_pages(keys_only=True):
                keys += sum(item.mod_revision > snapshot.revision for item in page)
                advance(len(page))
    return revisions, keys
