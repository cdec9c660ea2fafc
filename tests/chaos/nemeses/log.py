"""Nemeses of the log itself: another program writes to the topic, and fresh replicas use a copy of the topic."""

import asyncio
import time
from collections.abc import Collection
from functools import partial
from typing import Final

from sharedlogkv_replica.core.control_records import Resignation, encode_control_record, term_of
from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.core.records import Entry, Offset
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos.final_state import Map, check_maps, leased_keys, replay
from tests.chaos.http_client import HTTP_PORT
from tests.chaos.replicas import OWNER, Replica
from tests.chaos.scene import RECOVERY_SECONDS, TOPIC_CONFIG, Scene
from tests.chaos.topic_codec import FORGED
from tests.support.log import kafka_broker
from tests.support.log.kafka import KafkaCluster
from tests.support.replica.client import ReplicaClient, Reply, key_path
from tests.support.replica.led_store import LedReplica, LedStore
from tests.support.waiting import DeadlinePassed, wait_until

_OPEN_SECONDS: Final = 8.0
"""How long a transaction stays open: longer than two leases."""

_WRITE_SECONDS: Final = 20.0  # the topic's min.compaction.lag.ms, within which requests are remembered


async def write_from_outside(scene: Scene) -> str:
    """Let another program write to the topic: without a transaction, in a committed one, and in an aborted one.

    While the last transaction is open, readers of the topic can't pass its first record.

    A leader writes foreign records again, which changes their versions. The nemesis waits for this, because later
    checks compare versions.

    The program has the key of an encrypted topic. There it also writes plain records, which must have no effect.
    """
    prefix, codec = f"outside{scene.recorder.mark}", scene.watch.codec

    def entries(kind: str) -> list[Entry]:
        return [Entry(f"{prefix}.{kind}.{number}".encode(), kind.encode()) for number in range(20)]

    def abort_late() -> None:
        producer = scene.kafka.begin_transaction(scene.topic, codec.encode(entries("aborted")))
        time.sleep(_OPEN_SECONDS)
        scene.kafka.end_transaction(producer, commit=False)

    plain, committed = entries("plain"), entries("committed")
    deletions = [Entry(entry.key, None) for entry in plain[:5]]
    scene.note("another program writes to the topic")
    await asyncio.to_thread(scene.kafka.produce, scene.topic, codec.encode([*plain, *deletions]))
    if codec.is_encrypted:
        await asyncio.to_thread(scene.kafka.produce, scene.topic, entries(FORGED))
    await asyncio.to_thread(scene.kafka.transact, scene.topic, codec.encode(committed), commit=True)
    scene.note(f"  its last transaction is open for {_OPEN_SECONDS:.0f} s, and then aborted")
    await asyncio.to_thread(abort_late)
    await scene.until_steady()
    end = await asyncio.to_thread(scene.kafka.stable_end, scene.topic)
    expected = {entry.key.decode() for entry in [*plain[5:], *committed]}
    for replica in scene.replicas:
        await asyncio.to_thread(replica.await_position, end)
        try:
            await scene.until(
                partial(_has_rewritten, replica, expected), f"revisions of foreign keys at {replica.name}"
            )
        except DeadlinePassed as error:
            scene.breaches.append(str(error))
        found = await asyncio.to_thread(replica.items, prefix=prefix)
        if found.keys() != expected:
            scene.breaches.append(f"{replica.name} has the foreign keys {sorted(found)}, and not {sorted(expected)}")
    return f"{len(expected)} keys of another program"


def _has_rewritten(replica: Replica, keys: Collection[str]) -> bool:
    """Return whether all keys have a revision. A foreign record has a weak ETag until the leader writes it again."""
    with ReplicaClient(replica.address, HTTP_PORT) as client:
        replies = (client.get(key.encode()) for key in keys)
        return all(reply.status == 200 and reply.headers["etag"].startswith('"') for reply in replies)


async def copy_log(scene: Scene) -> str:
    """Copy the topic to a second Kafka record by record, as a mirroring tool does, and use the store there.

    The new replicas have the write mode `Leader`, because only a leader can continue the revisions of a copy. They must
    elect one, although the terms in the copied control records are offsets of the original topic.
    """
    is_suspended = scene.has_leader and scene.chance.random() < 0.5
    scene.note("copy the topic to a second Kafka, and start fresh replicas on the copy")
    if is_suspended:
        scene.note("  the last leader of the copied store has resigned, as if the store was suspended")
    return await asyncio.to_thread(_copy_and_use, scene, is_suspended=is_suspended)


def _copy_and_use(scene: Scene, *, is_suspended: bool) -> str:
    folder, codec = scene.folder / "copy", scene.watch.codec
    folder.mkdir(exist_ok=True)
    with kafka_broker.broker() as address:
        entries = scene.kafka.read(scene.topic)
        if is_suspended:
            offset, claim = scene.watch.claims[-1]
            entries += codec.encode([encode_control_record(Resignation(term_of(Offset(offset)), claim, ""))])
        second = KafkaCluster(address)
        second.create_topic(scene.topic, config={**TOPIC_CONFIG, "min.insync.replicas": "1"})
        second.produce(scene.topic, entries)
        store = LedStore(f"kafka://{address}/{scene.topic}", folder, owner=OWNER)
        for number, replica in enumerate(store.replicas):
            replica.options |= codec.build_options(number)
        plain = codec.decode_entries(entries)
        try:
            outcome = f"continued with revision {_use_copy(scene, store, replay(plain), leased_keys(plain))}"
        except AssertionError as error:
            scene.breaches.append(f"on a copy of the log: {error}")
            outcome = "failed"
        finally:
            store.stop()
    return f"a copy of {len(entries)} records on a second Kafka {outcome}"


def _use_copy(scene: Scene, store: LedStore, copied: Map, leased: Collection[str]) -> int:
    """Start the store, compare its maps with `copied`, and write to it. Return the revision of the write.

    The `leased` keys may be missing, because they expire in the copy.

    Raises:
        AssertionError: the store has broken a promise.
    """
    used_revision = max(version for version, _ in copied.values())
    if scene.write_mode is not WriteMode.READ_ONLY:  # Replicas that never write name no owner in the log.
        _take_over(store)
        used_revision = max(used_revision, scene.clients.token or 0)  # The original has continued since the copy.
    store.start()
    for replica in store.replicas:
        items = replica.items()
        unexpired = {key: item for key, item in copied.items() if key in items or key not in leased}
        scene.breaches.extend(check_maps({"the copied topic": unexpired, replica.name: items}))

    key = min(copied.keys() - leased)
    version, _ = copied[key]
    follower = store.followers()[0]
    written = _put_if_version(follower, key, version, value="first")
    assert written.status == 204, f"a write to {key} with the copied version {version} was refused: {written}"
    revision = int(written.headers["etag"].strip('"'))
    assert revision > used_revision, f"the first write has revision {revision}, which is not above {used_revision}"
    stale = _put_if_version(follower, key, version, value="second")
    assert stale.status == 412, f"a second write to {key} with version {version} got no 412: {stale}"
    for replica in store.replicas:
        _await_value(replica, key, b"first", token=written.token)
    return revision


def _take_over(store: LedStore) -> None:
    """Start the replicas, and request a take-over. They accept it only after the log was quiet for some seconds.

    Raises:
        DeadlinePassed: a replica is Ready without a take-over, or the take-over is refused.
    """
    for replica in store.replicas:
        replica.start()

    def is_accepted() -> bool:
        statuses = [replica.status() for replica in store.replicas]
        readiness = {(status["ready"], status["reason"]) for status in statuses}
        assert readiness == {(False, Reason.LOG_OWNED_ELSEWHERE.value)}, readiness
        reply = store.replicas[0].take_over(statuses[0]["ownership"]["storeId"])
        assert reply.status == 202, reply
        return True

    what = "replicas that are not Ready, and accept a take-over"
    wait_until(is_accepted, what=what, timeout_seconds=RECOVERY_SECONDS, every_seconds=0.5)


def _put_if_version(replica: LedReplica, key: str, version: int, *, value: str) -> Reply:
    """Send a conditional write until its outcome is known, as the clients do. Return the answer."""
    headers = {"If-Match": f'"{version}"', "Idempotency-Key": f"copy-{value}"}

    def outcome() -> Reply:
        with replica.client() as client:
            reply = client.request("PUT", key_path(key.encode()), body=value.encode(), headers=headers)
        assert reply.status not in (503, 504), reply
        return reply

    return wait_until(outcome, what=f"the outcome of a write to {key}", timeout_seconds=_WRITE_SECONDS)


def _await_value(replica: LedReplica, key: str, value: bytes, *, token: str) -> None:
    with replica.client() as client:
        what = f"the new value of {key} at {replica.name}"
        wait_until(
            lambda: client.get(key.encode(), token=token).body == value, what=what, timeout_seconds=_WRITE_SECONDS
        )
