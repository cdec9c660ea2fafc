"""Restarts of a replica while its donors die, lie, lag, or run an earlier release."""

import asyncio
import sys
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from functools import partial
from typing import Final
from unittest import mock

from sharedlogkv_replica.core.snapshot.keys import KeySink
from sharedlogkv_replica.core.snapshot.layout import Section
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.errors import BadSnapshot
from tests.simulation.world.log import BROKER_HOST
from tests.support.eventually import eventually

_START_SECONDS: Final = 4.0
_SLOW_LINK_SECONDS: Final = 0.02
"""On such a link, even a small snapshot is on its way long enough to be interrupted."""

_VERIFIED_SECTIONS: Final = (Section.RESERVED_RECORDS, Section.KEYS, Section.LEASES)


async def donor_dies(nemesis, victim):
    """The donor is killed, paused or disconnected while its snapshot is on its way."""
    slow, chance = nemesis.store.world.network.slow, nemesis.chance
    links = [(peer, victim.address) for peer in nemesis.peers(victim)]
    slow |= dict.fromkeys(links, _SLOW_LINK_SECONDS)
    victim.kill()
    nemesis.start(victim)

    def find_donors():
        return [each for each in nemesis.free_replicas if each.app and each.app.replica.state.open_snapshots]

    await _wait(lambda: find_donors() or victim.is_ready)
    for link in links:
        slow.pop(link, None)
    for donor in find_donors()[:1]:
        with nemesis.holding(donor):
            fate = chance.choice(("kill", "pause", "reset"))
            nemesis.store.world.note(f"{fate} the donor {donor.name}")
            if fate == "kill":
                donor.kill()
                await nemesis.wait()
                nemesis.start(donor)
            elif fate == "pause":
                with donor.paused():
                    await nemesis.wait()
            else:
                for socket in list(donor.process.sockets):
                    socket.reset()


async def donor_is_slow(nemesis, victim):
    """The snapshot is on its way for so long that the donor's map changes."""
    slow, links = nemesis.store.world.network.slow, [(peer, victim.address) for peer in nemesis.peers(victim)]
    slow |= dict.fromkeys(links, 10 * _SLOW_LINK_SECONDS)
    victim.kill()
    nemesis.start(victim)
    await _wait(lambda: victim.is_ready)
    for link in links:
        slow.pop(link, None)


async def donor_lies(nemesis, victim):
    """The donors change or omit a part of their snapshots, and give it a right checksum."""
    await _restart_beside(nemesis, victim, partial(_lying, chance=nemesis.chance))


async def donor_lags(nemesis, victim):
    """The donors get no more records, so their snapshots are behind the log."""
    await _restart_beside(nemesis, victim, lambda donor: nemesis.cut([(BROKER_HOST, donor.address)]), after_a_wait=True)


async def donor_is_old(nemesis, victim):
    """The donors know no request for a snapshot, and write no digests if they lead."""
    await _restart_beside(nemesis, victim, _of_earlier_release)


async def _restart_beside(nemesis, victim, break_donor, *, after_a_wait=False):
    """Restart `victim`, while one or all of the other replicas are in the block of `break_donor`."""
    donors = [replica for replica in nemesis.free_replicas if replica.app]
    if donors and nemesis.chance.random() < 0.5:
        donors = [nemesis.chance.choice(donors)]
    with nemesis.holding(*donors), ExitStack() as stack:
        for donor in donors:
            stack.enter_context(break_donor(donor))
        if after_a_wait:
            await asyncio.sleep(nemesis.chance.uniform(0, 2))
        victim.kill()
        nemesis.start(victim)
        await _wait(lambda: victim.is_ready)


async def _wait(condition):
    with suppress(AssertionError):
        await eventually(condition, timeout_seconds=_START_SECONDS, every_seconds=0.005)


def _lying(replica, *, chance):
    donate, wrong_section = replica.app.replica.donor.donate, chance.choice(_VERIFIED_SECTIONS)

    def add_wrong_part(add, section, part):
        if section is not wrong_section or not part:
            add(section, part)
        elif chance.random() < 0.8:
            changed = bytearray(part)
            changed[chance.randrange(len(part))] ^= 1 << chance.randrange(8)
            # No digest covers times and users (ADR 38), so the donor does not lie about these alone.
            is_unverified = section is Section.KEYS and _read_keys(bytes(changed)) == _read_keys(part)
            add(section, part if is_unverified else bytes(changed))

    @asynccontextmanager
    async def donate_wrongly(*arguments):
        async with donate(*arguments) as donation:
            cutter = donation._writer._cutter
            cutter.add = partial(add_wrong_part, cutter.add)
            yield donation

    return mock.patch.object(replica.app.replica.donor, "donate", donate_wrongly)


def _read_keys(part):
    """Return the keys of a snapshot's part with their revisions and values; None if the part is malformed."""
    store = Store()
    try:
        KeySink(store, sys.maxsize).add(part)
    except (BadSnapshot, ValueError, IndexError):
        return None
    return list(store.scan(b"", None))


@contextmanager
def _of_earlier_release(replica):
    digest_writer = replica.app.replica.leader_mode.committer.digest_writer

    def add_no_digest(header, *_, **__):
        digest_writer.needs_heartbeat = False
        return header

    with (
        mock.patch.object(digest_writer, "add_to", add_no_digest),
        mock.patch.object(replica.app.peers.state, "donor", None),
    ):
        yield


DONOR_FAULTS: Final = (donor_dies, donor_is_slow, donor_lies, donor_lags, donor_is_old)
