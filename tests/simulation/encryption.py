"""An encrypted topic in a run: the replicas' keys, the plain records for all other checks, and its own rules.

1. Apart from preambles and barriers, the replicas append only authentic encrypted records.
2. In the end, each key has one name in the log, because compaction needs equal names.
3. In the end, the log has the guards against earlier releases, and the replicas list all keys that a replay needs.
4. With a leader, only a leader's batch announces a key. The retired key is never needed.
5. A repeat has the value, the version and the lease that its key has at this moment.

`encryption_faults.py` changes the keys, and forges records.
"""

import shutil
from collections.abc import Sequence
from typing import Final

from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY, decode_control_record
from sharedlogkv_replica.core.keys import ANNOUNCEMENT_PREFIX, ENCRYPTED_PREFIX, PREAMBLE_PREFIX, is_user_key
from sharedlogkv_replica.core.records import BARRIER_KEY, Batch, Entry, LogRecord
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.encrypted.preamble import GUARDS
from sharedlogkv_replica.log.encrypted.record_cipher import Decrypter
from sharedlogkv_replica.log.keyring import Keyring
from tests.simulation.encryption_faults import RETIRED_KEY
from tests.simulation.rare_states import Rare
from tests.simulation.scene import Scene
from tests.simulation.store import Replica
from tests.support.log.encrypted import write_keys

_ANY_TAG: Final = b""
_ADDED_PREFIXES: Final = (PREAMBLE_PREFIX, ANNOUNCEMENT_PREFIX, ENCRYPTED_PREFIX)


class Encryption:
    """Encrypts the store of a scene. Create it before the first replica starts."""

    def __init__(self, scene: Scene) -> None:
        self._scene = scene
        self._store, self._broker = scene.store, scene.store.broker
        self._chance = scene.world.chance("encryption")
        self._all_keys = write_keys(scene.report.folder / "keys" / "all", "key1", "key2")
        self._keyring = Keyring(self._all_keys, "")
        self._decrypter = Decrypter(self._keyring, _ANY_TAG)
        self._store.start_listeners.append(self._choose_key)
        self._broker.decrypt, self._broker.select_changes = self._decrypt, self._select_changes
        scene.reach(Rare.ENCRYPTED)

    def _choose_key(self, replica: Replica) -> None:
        """Choose the key of a start from the replica's own folder, mostly the newest."""
        folder = self._all_keys.with_name(replica.name)
        if "encryption-keys-dir" not in replica.options:
            shutil.copytree(self._all_keys, folder, dirs_exist_ok=True)
            replica.options["encryption-keys-dir"] = write_keys(folder, RETIRED_KEY)
        names = sorted(path.name for path in folder.iterdir() if path.name != RETIRED_KEY)
        replica.options["encryption-key"] = name = self._chance.choice(
            (names[-1], names[-1], self._chance.choice(names))
        )
        self._scene.world.note(f"{replica.name} encrypts with {name}")

    def _decrypt(self, stored: Batch) -> Batch:
        """Return the records that a plain topic would have. Check rule 1."""
        scene, counters = self._scene, LogCounters()
        if len(self._keyring.loaded) < len(list(self._all_keys.iterdir())):
            self._keyring.load()
        plain = self._decrypter.decrypt(stored, counters)
        if counters.forged_records > sum(Entry(*record[1:]) in self._broker.forged for record in stored.records):
            scene.breach(f"the encrypted topic has plain or unreadable records below offset {stored.position}")
        kept = [at for at, (_, key, _, _) in enumerate(plain.records) if not key.startswith(_ADDED_PREFIXES)]
        records, origins = [plain.records[at] for at in kept], [plain.origins[at] for at in kept]
        return Batch(records, plain.position, plain.timestamp_ms, origins)

    def _select_changes(self, stored: Batch) -> Sequence[LogRecord]:
        """Return the plain records of an append, without its repeats of keys. Check rules 4 and 5."""
        scene, records = self._scene, self._decrypt(stored).records
        keys = [key for _, key, _, _ in self._decrypter.decrypt(stored, LogCounters()).records]
        is_announcement = any(key.startswith(ANNOUNCEMENT_PREFIX) for key in keys)
        if is_announcement and scene.settings.has_leader and BATCH_HEADER_KEY not in keys:
            scene.breach(f"a replica announces a key outside of a leader's batch, below offset {stored.position}")
        keyrings = [each.app.replica.log.keyring for each in scene.replicas if each.is_ready]
        scene.reach(Rare.MISSING_KEY, when=any(keyring.missing_problem for keyring in keyrings))
        if not records or not getattr(decode_control_record(*records[0][1:3]), "repeats", False):
            return records
        scene.reach(Rare.REPEATED_KEY)
        for offset, key, value, rev in records:
            if is_user_key(key) and scene.model.head.keys.get(key) != (rev, value):
                scene.breach(f"the repeat of {key!r} at offset {offset} is not the key's present state")
        return [record for record in records if not is_user_key(record[1])]

    async def check_final_state(self) -> None:
        """Check rules 2 to 4."""
        scene = self._scene
        records = [record for record in self._broker.stored.records if Entry(*record[1:]) not in self._broker.forged]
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
            if RETIRED_KEY in needed:
                scene.breach(f"{replica.name} needs the retired key")
