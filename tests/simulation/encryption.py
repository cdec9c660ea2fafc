"""An encrypted topic in a run: the rotation of its keys, the plain records for all other checks, and its own rules.

1. Apart from preambles and barriers, the broker gets only authentic encrypted records.
2. In the end, each key has one name in the log, because compaction needs equal names.
3. In the end, the log has the guards against earlier releases, and the replicas list all keys that a replay needs.
"""

from typing import Final

from sharedlogkv_replica.core.keys import ENCRYPTED_PREFIX, PREAMBLE_PREFIX
from sharedlogkv_replica.core.records import BARRIER_KEY, Batch, Entry
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.encrypted.preamble import GUARDS
from sharedlogkv_replica.log.encrypted.record_cipher import ANNOUNCEMENT_PREFIX, Decrypter
from sharedlogkv_replica.log.keyring import Keyring
from tests.simulation.rare_states import Rare
from tests.simulation.scene import Scene
from tests.simulation.store import Replica
from tests.support.log.encrypted import write_keys

_MAX_KEYS: Final = 8
_ANY_TAG: Final = b""
_ADDED_PREFIXES: Final = (PREAMBLE_PREFIX, ANNOUNCEMENT_PREFIX)


class Encryption:
    """Encrypts the store of a scene. Create it before the first replica starts."""

    def __init__(self, scene: Scene) -> None:
        self._scene = scene
        self._store, self._broker = scene.store, scene.store.broker
        self._chance = scene.world.chance("encryption")
        self._folder = scene.report.folder / "keys"
        self._keyring = Keyring(self._folder, "")
        self._decrypter = Decrypter(self._keyring, _ANY_TAG)
        self._add_key()
        self._store.set_options({"encryption-keys-dir": self._folder})
        self._store.start_listeners.append(self._rotate)
        self._broker.decrypt = self._decrypt
        scene.reach(Rare.ENCRYPTED)

    def _add_key(self) -> None:
        write_keys(self._folder, f"key{len(self._keyring.loaded) + 1}")
        self._keyring.load()

    def _rotate(self, replica: Replica) -> None:
        """Choose the key of a start, mostly the newest. As with the operator, all replicas must have loaded it."""
        if len(self._keyring.loaded) < _MAX_KEYS and self._chance.random() < 0.5:
            self._add_key()
        keyrings = [each.app.replica.log.keyring for each in self._store.replicas if each.app]
        loaded = [keyring.loaded for keyring in keyrings if keyring.loaded]  # the others have yet to read the folder
        usable = [key.name for key in self._keyring.loaded.values() if all(key.id in ids for ids in loaded)]
        replica.options["encryption-key"] = name = self._chance.choice((usable[-1], self._chance.choice(usable)))
        self._scene.world.note(f"{replica.name} encrypts with {name}")

    def _decrypt(self, stored: Batch) -> Batch:
        """Return the records that a plain topic would have. Check rule 1."""
        scene, counters = self._scene, LogCounters()
        plain = self._decrypter.decrypt(stored, counters)
        if counters.forged_records:
            scene.breach(f"the encrypted topic has plain or unreadable records below offset {stored.position}")
        kept = [at for at, (_, key, _, _) in enumerate(plain.records) if not key.startswith(_ADDED_PREFIXES)]
        records, origins = [plain.records[at] for at in kept], [plain.origins[at] for at in kept]
        return Batch(records, plain.position, plain.timestamp_ms, origins)

    async def check_final_state(self) -> None:
        """Check rules 2 and 3."""
        scene, records = self._scene, self._broker.stored.records
        names, first_names = {offset: name for offset, name, _, _ in records}, {}
        for offset, key, _, _ in self._broker.records:
            if key != BARRIER_KEY and first_names.setdefault(key, names[offset]) != names[offset]:
                scene.breach(f"{key!r} has two names in the log")
        if missing := set(GUARDS) - {Entry(name, value) for _, name, value, _ in records}:
            scene.breach(f"the encrypted topic lacks the guards {sorted(guard.key for guard in missing)}")
        ids = {(value or header)[1:5].hex() for _, name, value, header in records if name.startswith(ENCRYPTED_PREFIX)}
        used = {key.name for key in self._keyring.loaded.values() if key.id.startswith(tuple(ids))}
        scene.reach(Rare.SEVERAL_KEYS, when=len(used) > 1)
        scene.reach(Rare.ENCRYPTED_LOSS, when=scene.losses)
        end = self._broker.end
        for replica in self._store.replicas:
            await self._store.until(
                lambda each=replica: each.app.replica.state.completeness.position >= end, "the keys"
            )
            needed = {key["name"] for key in (await replica.status())["encryption"]["neededKeys"]}
            if unlisted := used - needed:
                scene.breach(f"{replica.name} does not list {sorted(unlisted)} among the needed keys")
