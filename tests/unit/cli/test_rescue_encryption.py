"""A rescue's plan for the keys, and its encrypted file. tests/e2e/test_encryption.py carries such plans out."""

import asyncio
import base64
from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs

from sharedlogkv.cli.backup.age_keys import NO_KEYS, derive_recipient, generate_identity
from sharedlogkv.cli.backup.file_format import open_writer
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.plugin.discovery import StoreResource
from sharedlogkv.cli.plugin.rescue.cluster import RescuedStore
from sharedlogkv.cli.plugin.rescue.encryption import STAYS_PLAIN, EncryptionChange, plan_encryption
from sharedlogkv.cli.plugin.rescue.file_key import provide_keys, require_stored
from sharedlogkv.cli.plugin.rescue.files import find_file, verify_earlier_file
from sharedlogkv.cli.plugin.rescue.screen import format_plan, list_remaining_steps
from sharedlogkv.inputs.topic_keys import derive_key_id, parse_key
from tests.support import rescue_states
from tests.support.rescue_states import HEADER, NEW_FILE, REQUEST, SAVED, build_progress, observe, replica

A, B = (base64.b64encode(letter * 32) for letter in (b"a", b"b"))
NEEDS_A = {"secretName": "keys", "key": "a", "neededKeys": [{"name": "a", "id": derive_key_id(parse_key(A))}]}
HEALTHY = observe(replica(writes="Accepted"))
FILE = NEW_FILE._replace(secret="orders-rescue-key")


def build_store(status, key, request=None, **spec):
    progress = build_progress(request, **spec, **({"encryption": {"secretName": "keys", "key": key}} if key else {}))
    progress.manifest["status"] |= {"encryption": status} if status else {}
    return progress


def plan(progress, entries, file=FILE, seen=HEALTHY):
    change = plan_encryption(progress, seen, {"keys": entries})
    return rescue_states.plan(progress, seen, {}, file, change)


@pytest.mark.parametrize(
    ("status", "key", "entries", "effect", "last_step"),
    [
        (None, "a", {"a": A}, "becomes encrypted", "shop.orders at old:9092, any earlier one, and all plain backups"),
        (NEEDS_A, "b", {"a": A, "b": B, "notes": b"!"}, "retires the key 'a'", "remove the key 'a' of the Secret keys"),
        (NEEDS_A, "a", {"former": A, "a": B}, "needs only the key 'a'", "remove the key 'former' of"),
        (NEEDS_A, "a", {"a": B}, "No Secret has the key 'a'", "delete any old topic"),
        (NEEDS_A, None, {"a": A}, "becomes PLAIN", "remove the key 'a'"),
        (NEEDS_A, None, None, "becomes PLAIN", "delete any old topic"),
    ],
)
def test_a_healthy_store_moves_for_its_encryption_without_options(status, key, entries, effect, last_step):
    planned = plan(build_store(status, key), entries)
    assert planned.destination.topic == "shop.orders-rescued-1"
    assert effect in "\n".join(format_plan(planned, HEALTHY))
    assert last_step in list_remaining_steps(planned)[-1]


@pytest.mark.parametrize(("key", "entries"), [("a", {"a": A + b"\r\n", "unused": B}), ("renamed", {"renamed": A})])
def test_a_topic_that_needs_only_the_key_of_the_spec_stays(key, entries):
    assert plan(build_store(NEEDS_A, key), entries) is None


def test_a_key_that_only_the_replicas_have_reported_is_retired():
    seen = observe(replica(encryption={"neededKeys": NEEDS_A["neededKeys"]}))
    planned = plan(build_store(NEEDS_A | {"neededKeys": []}, "b"), {"a": A, "b": B}, seen=seen)
    assert planned.request.retired_keys == ("keys/a",)


def test_a_resumed_rescue_remembers_the_remaining_steps_and_never_retires_the_present_key():
    request = structs.replace(REQUEST, plain_topics=("former at old:9092",), retired_keys=("keys/a", "keys/b"))
    progress = build_store(NEEDS_A, "a", request, has_switched=True)
    planned = plan(progress, {"a": A}, FILE._replace(header=replace(HEADER, is_encrypted=True)), observe())
    assert not planned.switches
    assert (planned.request.plain_topics, planned.request.retired_keys) == (request.plain_topics, ("keys/b",))


@pytest.mark.parametrize("status", [None, NEEDS_A])
def test_a_new_topic_that_is_plain_or_has_lost_its_key_is_left_for_another_one(status):
    planned = plan(build_store(status, "b", REQUEST, has_switched=True), {"b": B}, SAVED, observe())
    assert (planned.destination.topic, planned.source) == ("shop.next-rescued-1", HEADER)


def test_a_plain_file_does_not_carry_the_data_of_an_encrypted_store():
    with pytest.raises(CommandFailed, match=r"is plain; finish this rescue without spec\.encryption"):
        plan(build_store(None, "a", REQUEST), {"a": A}, FILE._replace(header=HEADER), observe())


@pytest.mark.parametrize("change", [EncryptionChange(was_encrypted=True), EncryptionChange(key="keys/a")])
def test_the_file_is_encrypted_if_either_topic_is(tmp_path, change):
    file = find_file(build_progress(), str(tmp_path), change)
    assert (Path(file.path).suffix, file.secret) == (".age", "orders-rescue-key")


def test_an_earlier_file_needs_its_key(tmp_path):
    path, header = tmp_path / "file", replace(HEADER, expected_keys=0, is_encrypted=True)
    progress = build_progress(structs.replace(REQUEST, file=str(path)))
    with path.open("wb") as file, open_writer(file.write, header, [derive_recipient(generate_identity())]) as writer:
        writer.finish()
    with pytest.raises(CommandFailed, match=r"orders-rescue-key lacks the key.*new --file"):
        verify_earlier_file(progress, find_file(progress, str(path), STAYS_PLAIN), NO_KEYS)


class OneSecret:
    """A kubectl for a namespace with at most one Secret."""

    secret = None

    async def find(self, _):
        return await asyncio.sleep(0, self.secret)

    async def create(self, manifest):
        data = {name: base64.b64encode(text.encode()) for name, text in manifest["stringData"].items()}
        self.secret = self.secret or {"data": data}


@pytest.mark.asyncio
async def test_two_commands_share_the_key_of_the_file_and_its_loss_prevents_the_switch():
    kubectl, recipient = OneSecret(), derive_recipient(generate_identity())
    progress = build_progress(backup={"recipients": [recipient]})
    store = RescuedStore(StoreResource(progress.manifest, kubectl), None, None)
    assert (await provide_keys(store, progress, NEW_FILE), kubectl.secret) == (NO_KEYS, None)
    keys, other = await asyncio.gather(*(provide_keys(store, progress, FILE) for _ in range(2)))
    assert (other, keys.recipients) == (keys, (derive_recipient(*keys.identities), recipient))
    await require_stored(store, FILE, keys)
    kubectl.secret = None
    with pytest.raises(CommandFailed, match="keeps its pods"):
        await require_stored(store, FILE, keys)
