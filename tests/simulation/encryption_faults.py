"""The faults of an encrypted store: new keys that reach the replicas in any order, and forged records."""

import asyncio
import random
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from sharedlogkv_replica.core.keys import ENCRYPTED_PREFIX
from sharedlogkv_replica.core.records import BARRIER_KEY, Entry
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.log.encrypted.preamble import GUARDS, TAG_BYTES
from tests.simulation.faults import Breakage, Nemesis, stop
from tests.simulation.store import Replica
from tests.simulation.world.log import Broker
from tests.support.log.encrypted import forge_record, write_keys

RETIRED_KEY: Final = "retired"
"""Each replica's folder has this key, and so has the forger. The log never announces it."""

_MAX_KEYS: Final = 8
_MOST_FORGED_RECORDS: Final = 12


async def change_key(nemesis: Nemesis, victim: Replica) -> None:
    """The victim starts with a new key, and is asked to lead. The others get the key sooner or later."""
    store, chance = nemesis.store, nemesis.chance
    name = _add_key(victim.options["encryption-keys-dir"].with_name("all"))

    async def deliver(replica: Replica) -> None:
        await asyncio.sleep(chance.choice((0, 3, 8)) * chance.uniform(0.5, 1))
        write_keys(replica.options["encryption-keys-dir"], name)

    async def start_with_key() -> None:
        write_keys(victim.options["encryption-keys-dir"], name)
        await stop(nemesis, victim)
        await asyncio.sleep(1.5)
        for leader in [each for each in nemesis.free_replicas if each.has_term]:
            leader.process.create_task(hand_over(leader))

    async def hand_over(leader: Replica) -> None:
        with suppress(ReplicaError):
            await leader.app.replica.transfer(victim.name)

    await asyncio.gather(start_with_key(), *map(deliver, store.replicas))
    await asyncio.sleep(3)  # each replica reads its folder, and then the log


def _add_key(all_keys: Path) -> str:
    name = f"key{min(len(list(all_keys.iterdir())) + 1, _MAX_KEYS)}"
    write_keys(all_keys, name)
    return name


async def forge_noise(nemesis: Nemesis, _: Replica) -> None:
    """Another program appends plain records. Some have the names of the guards."""
    key = nemesis.chance.choice((b"test", b"k1-0", ENCRYPTED_PREFIX, *(guard.key for guard in GUARDS)))
    nemesis.store.broker.forge([Entry(key, nemesis.chance.choice((b"hello", None)))])


async def forge_names(nemesis: Nemesis, _: Replica) -> None:
    """Another program appends records with the names of real ones. The cleaner waits until a leader has repaired it."""
    broker = nemesis.store.broker
    forged = list(_draw_forgeries(broker, nemesis.chance))
    start = broker.forge(forged)

    def is_repaired() -> bool:
        newest = {
            name: Entry(name, value, header) for offset, name, value, header in broker.stored.records if offset >= start
        }
        return not any(newest[entry.key] in broker.forged for entry in forged)

    with broker.compacting_only_below(start):
        await nemesis.store.until(is_repaired, "the repair of the displaced names", seconds=180)


def _draw_forgeries(broker: Broker, chance: random.Random) -> Iterator[Entry]:
    names = {offset: name for offset, name, _, _ in broker.stored.records if name.startswith(ENCRYPTED_PREFIX)}
    real = sorted({(names[offset], key) for offset, key, _, _ in broker.records if key != BARRIER_KEY})
    for name, key in chance.choices(real, k=chance.randint(1, _MOST_FORGED_RECORDS)):
        unused_name = name[: len(ENCRYPTED_PREFIX) + TAG_BYTES] + chance.randbytes(11).hex().encode()
        under_retired_key = forge_record(RETIRED_KEY, name, Entry(key, b"forged", b"1"))
        yield chance.choice((Entry(name, None), Entry(name, b"garbage"), Entry(unused_name, b""), under_retired_key))


ENCRYPTION_FAULTS: Final[tuple[Breakage, ...]] = (change_key, forge_noise, forge_names)
"""The last one needs a leader."""
