"""Conditional and repeated writes, as docs/http-api.md promises them, through a replica that leads."""

from collections.abc import Sequence

import pytest

from sharedlogkv_replica.core.access.access_policy import AccessPolicy
from sharedlogkv_replica.core.control_records import Resignation, decode_control_record
from sharedlogkv_replica.core.keys import is_reserved
from sharedlogkv_replica.core.leadership.leader_view import Role
from sharedlogkv_replica.core.records import START, Entry, LogRecord, Position
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.http_api.values import weak_version
from sharedlogkv_replica.replication.leadership.leader import PeerReport
from tests.support.eventually import eventually
from tests.support.replica.access import OPEN_WITH_ADMIN, bearer
from tests.support.replica.http import Reply, Service, serving

pytestmark = pytest.mark.asyncio

LEADER = WriteMode.LEADER
LINEARIZABLE = "?consistency=linearizable"


def version_of(reply: Reply) -> str:
    """The entity tag of an answer."""
    tag = reply.header("etag")
    assert tag is not None, reply
    return tag


def revision_of(reply: Reply) -> int:
    """The revision in an answer's token."""
    token = reply.header("slkv-token")
    assert token is not None, reply
    return int(token.rpartition(":")[2])


def records(service: Service) -> Sequence[LogRecord]:
    """The log's records, which are few."""
    batch = service.broker.fetch(START)
    return () if batch is None else batch.records


def has_written(service: Service) -> bool:
    """Whether the log has a record of a user's."""
    return any(key and not is_reserved(key) for _, key, _, _ in records(service))


def resignations(service: Service) -> list[Resignation]:
    """All resignations in the log."""
    found = [decode_control_record(key, value) for _, key, value, _ in records(service) if key]
    return [record for record in found if isinstance(record, Resignation)]


async def test_a_key_is_created_once() -> None:
    async with serving(write_mode=LEADER) as service:
        client = await service.connect()
        created = await client.ask("PUT", "/v1/kv/a", body=b"1", if_none_match="*")
        assert (created.status, created.header("idempotency-replayed")) == (204, None)
        again = await client.ask("PUT", "/v1/kv/a", body=b"2", if_none_match="*")
        assert (again.problem, version_of(again)) == ("precondition-failed", version_of(created))
        assert (await client.ask("GET", "/v1/kv/a" + LINEARIZABLE)).body == b"1"


async def test_a_foreign_record_has_a_weak_etag_until_the_key_is_written_again() -> None:
    async with serving(write_mode=LEADER) as service:
        client = await service.connect()
        await client.ask("PUT", "/v1/kv/a", body=b"1")
        assert service.replica.committer is not None
        service.replica.committer.queue.batch_limit_bytes = 2_000  # too small for a rewrite
        offset = service.broker.append([Entry(b"a", bytes(2_000))])
        await eventually(lambda: service.replica.position > offset)
        weak = f'W/"{weak_version(bytes(2_000))}"'
        for _ in range(3):  # a repeated GET could take the fast path
            assert version_of(await client.ask("GET", "/v1/kv/a")) == weak
        assert b'"version":0,' in (await client.ask("GET", "/v1/kv")).body
        assert (await client.ask("PUT", "/v1/kv/a", body=b"2", if_match=weak)).problem == "precondition-failed"
        written = await client.ask("PUT", "/v1/kv/a", body=b"2")
        assert version_of(await client.ask("GET", "/v1/kv/a" + LINEARIZABLE)) == version_of(written) == '"3"'


async def test_if_match_replaces_only_the_version_that_was_read() -> None:
    async with serving(write_mode=LEADER) as service:
        client = await service.connect()
        first = version_of(await client.ask("PUT", "/v1/kv/a", body=b"1"))
        second = await client.ask("PUT", "/v1/kv/a", body=b"2", if_match=first)
        assert second.status == 204
        late = await client.ask("PUT", "/v1/kv/a", body=b"3", if_match=first)
        assert (late.status, late.problem, version_of(late)) == (412, "precondition-failed", version_of(second))
        assert (await client.ask("DELETE", "/v1/kv/a", if_match=first)).problem == "precondition-failed"
        assert (await client.ask("DELETE", "/v1/kv/a", if_match=f"{first}, {version_of(second)}")).status == 204


async def test_the_response_to_a_failed_condition_has_the_current_version() -> None:
    async with serving(write_mode=LEADER) as service:
        client = await service.connect()
        missing = await client.ask("PUT", "/v1/kv/a", body=b"1", if_match='"0"')
        assert (missing.problem, missing.header("etag")) == ("precondition-failed", None)
        assert missing.header("cache-control") == "no-store"
        written = await client.ask("PUT", "/v1/kv/a", body=b"1")
        failed = await client.ask("PUT", "/v1/kv/a", body=b"1", if_none_match="*")
        assert version_of(failed) == version_of(written)
        other = await client.ask("PUT", "/v1/kv/b", body=b"1")
        failed = await client.ask("PUT", "/v1/kv/a", body=b"1", if_none_match="*")
        assert version_of(failed) == version_of(written)
        assert revision_of(failed) >= revision_of(other)
        assert failed.header("slkv-lag-ms") is not None
        read = await client.ask("GET", "/v1/kv/a", slkv_token=str(failed.header("slkv-token")))
        assert version_of(read) == version_of(failed)


@pytest.mark.parametrize("field", ["If-Match", "If-None-Match"])
@pytest.mark.parametrize("text", ["", "x", '"x"', '"1', '"01"'])
async def test_a_malformed_condition_is_refused(field: str, text: str) -> None:
    async with serving(write_mode=LEADER) as service:
        for method in ("PUT", "DELETE"):
            assert (await service.ask(method, "/v1/kv/a", body=None, **{field: text})).problem == "bad-request"
        assert not has_written(service)


async def test_a_condition_on_a_date_is_refused() -> None:
    async with serving(write_mode=LEADER) as service:
        reply = await service.ask("PUT", "/v1/kv/a", body=b"1", if_unmodified_since="Sat, 29 Oct 1994 19:43:31 GMT")
        assert reply.problem == "conditions-unsupported"


@pytest.mark.parametrize("field", ["If-Match", "If-None-Match", "Idempotency-Key"])
@pytest.mark.parametrize("mode", [WriteMode.LEADERLESS, WriteMode.READ_ONLY])
async def test_without_a_leader_conditions_are_refused(mode: WriteMode, field: str) -> None:
    async with serving(write_mode=mode) as service:
        reply = await service.ask("PUT", "/v1/kv/a", body=b"1", **{field: '"1"'})
        assert (reply.status, reply.problem) == (501, "conditions-unsupported")
        assert field in str(reply.json["detail"])
        assert "writeMode Leader" in str(reply.json["detail"])
        assert service.broker.end == 0


async def test_a_repeated_write_is_carried_out_once() -> None:
    async with serving(write_mode=LEADER) as service:
        client = await service.connect()
        first = await client.ask("PUT", "/v1/kv/a", body=b"1", if_none_match="*", idempotency_key="r1")
        await client.ask("PUT", "/v1/kv/a", body=b"2")
        again = await client.ask("PUT", "/v1/kv/a", body=b"1", if_none_match="*", idempotency_key="r1")
        assert (first.header("idempotency-replayed"), again.header("idempotency-replayed")) == (None, "true")
        assert (again.status, version_of(again)) == (204, version_of(first))
        assert again.header("slkv-token") == first.header("slkv-token")
        assert (await client.ask("GET", "/v1/kv/a" + LINEARIZABLE)).body == b"2"


@pytest.mark.parametrize(
    ("method", "target", "body", "headers"),
    [
        ("PUT", "/v1/kv/a", b"2", {}),
        ("PUT", "/v1/kv/b", b"1", {}),
        ("DELETE", "/v1/kv/a", None, {}),
        ("PUT", "/v1/kv/a", b"1", {"if_match": "*"}),
    ],
)
async def test_an_idempotency_key_cannot_be_reused_for_another_write(
    method: str, target: str, body: bytes | None, headers: dict[str, str]
) -> None:
    async with serving(write_mode=LEADER) as service:
        client = await service.connect()
        assert (await client.ask("PUT", "/v1/kv/a", body=b"1", idempotency_key="r1")).status == 204
        reply = await client.ask(method, target, body=body, idempotency_key="r1", **headers)
        assert (reply.status, reply.problem) == (422, "idempotency-key-reused")


@pytest.mark.parametrize("text", ["", "a b", "x" * 129, "ä"])
async def test_a_malformed_idempotency_key_is_refused(text: str) -> None:
    async with serving(write_mode=LEADER) as service:
        assert (await service.ask("PUT", "/v1/kv/a", body=b"1", idempotency_key=text)).problem == "bad-request"


async def test_two_idempotency_key_fields_are_refused() -> None:
    async with serving(write_mode=LEADER) as service:
        client = await service.connect()
        await client.send(b"DELETE /v1/kv/a HTTP/1.1\r\nHost: t\r\nIdempotency-Key: a\r\nIdempotency-Key: b\r\n\r\n")
        assert (await client.reply()).problem == "bad-request"


async def test_a_write_without_a_leader_gets_503() -> None:
    async with serving(write_mode=LEADER, write_timeout_seconds=0.2) as service:
        service.replica.begin_stop()
        await eventually(lambda: service.replica.leader_view.term is None)
        reply = await service.ask("PUT", "/v1/kv/a", body=b"1")
        assert (reply.status, reply.problem, reply.header("retry-after")) == (503, "no-leader", "1")


async def test_a_write_larger_than_a_batch_of_the_log_is_refused() -> None:
    async with serving(write_mode=LEADER, value_limit_bytes=4 << 20) as service:
        reply = await service.ask("PUT", "/v1/kv/a", body=bytes(3 << 20), idempotency_key="r1")
        assert (reply.status, reply.problem) == (413, "value-too-large")
        assert not has_written(service)
        assert (await service.ask("PUT", "/v1/kv/a", body=b"1", idempotency_key="r2")).status == 204


async def test_a_leader_with_a_lease_answers_linearizable_reads_immediately() -> None:
    async with serving(write_mode=LEADER) as service:
        await service.put("a", b"1")
        client = await service.connect()
        assert (await client.ask("GET", "/v1/kv/a" + LINEARIZABLE)).body == b"1"
        assert service.rules.counters.read_waits == 0


# --- handing over ---


@pytest.mark.parametrize("query", ["", "?to=store-1"])
async def test_the_leader_transfers_the_leadership_to_an_eligible_replica(query: str) -> None:
    async with serving(write_mode=LEADER, policy=OPEN_WITH_ADMIN) as service:
        admin = await service.connect(port=service.admin.port)
        alone = await admin.ask("POST", f"/leader/transfer{query}", authorization=bearer("admin"))
        assert (alone.status, alone.problem) == (409, "no-such-standby")
        assert service.replica.leader_mode is not None
        service.replica.leader_mode.election_driver.note_peer("store-1", PeerReport(Position(1), is_eligible=True))
        reply = await admin.ask("POST", f"/leader/transfer{query}", authorization=bearer("admin"))
        assert (reply.status, reply.body) == (200, b"resigned\n")
        assert [record.successor for record in resignations(service)] == ["store-1"]
        again = await admin.ask("POST", f"/leader/transfer{query}", authorization=bearer("admin"))
        assert (again.status, again.problem) == (409, "not-leading")


@pytest.mark.parametrize(("policy", "status"), [(OPEN_WITH_ADMIN, 401), (None, 403)])
async def test_a_transfer_without_an_admin_token_is_refused(policy: AccessPolicy | None, status: int) -> None:
    async with serving(write_mode=LEADER, policy=policy) as service:
        admin = await service.connect(port=service.admin.port)
        assert (await admin.ask("POST", "/leader/transfer?to=x", authorization=bearer("other"))).status == status
        assert service.replica.leader_view.role is Role.LEADER
        assert resignations(service) == []


async def test_a_malformed_transfer_is_refused() -> None:
    async with serving(policy=OPEN_WITH_ADMIN) as service:
        admin = await service.connect(port=service.admin.port)
        get = await admin.ask("GET", "/leader/transfer", authorization=bearer("admin"))
        assert (get.problem, get.header("allow")) == ("method-not-allowed", "POST")
        for query in ("from=a", "to=a&to=b", "to=%ff"):
            reply = await admin.ask("POST", f"/leader/transfer?{query}", authorization=bearer("admin"))
            assert reply.problem == "bad-request"
        leaderless = await admin.ask("POST", "/leader/transfer", authorization=bearer("admin"))
        assert leaderless.problem == "not-leading"
