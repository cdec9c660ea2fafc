"""Probes, metrics and status on the admin port."""

import math

import pytest

from sharedlogkv_replica.core.control_records import Ownership, encode_control_record
from sharedlogkv_replica.core.health.readiness import Readiness, Reason
from tests.support.eventually import eventually
from tests.support.replica.access import OPEN_WITH_ADMIN, bearer
from tests.support.replica.http import serving

pytestmark = pytest.mark.asyncio


async def test_the_admin_port_answers_probes_metrics_and_status() -> None:
    async with serving() as service:
        admin = await service.connect(port=service.admin.port)
        assert (await admin.ask("GET", "/livez")).body == b"ok\n"
        assert (await admin.ask("GET", "/readyz?verbose")).body == b"ok\n"
        metrics = await admin.ask("GET", "/metrics")
        assert metrics.header("content-type") == "text/plain; version=0.0.4; charset=utf-8"
        assert b"\nslkv_replica_ready 1.0\n" in metrics.body
        status = await admin.ask("GET", "/status")
        assert (status.json["ready"], status.json["reason"]) == (True, "Serving")
        assert (await admin.ask("HEAD", "/status")).status == 200
        assert (await admin.ask("GET", "/v1/kv/a")).problem == "no-such-path"
        assert (await admin.ask("GET", "/livez#x")).problem == "bad-request"
        assert (await admin.ask("POST", "/livez")).header("allow") == "GET, HEAD"
        assert (await admin.ask("POST", "/livez", body=b"1")).problem == "value-too-large"


async def test_probes_tell_the_readiness_of_a_replica_that_is_not_ready() -> None:
    async with serving() as service:
        admin = await service.connect(port=service.admin.port)
        service.replica.state.readiness = Readiness(False, Reason.LOG_REPLACED, "as after a start on another log")
        reply = await admin.ask("GET", "/readyz")
        assert (reply.status, reply.body.split(b":")[0]) == (503, b"LogReplaced")
        assert (await admin.ask("GET", "/livez")).status == 200


async def test_a_take_over_needs_the_id_of_a_store_in_the_log() -> None:
    async with serving(policy=OPEN_WITH_ADMIN) as service:
        admin = await service.connect(port=service.admin.port)
        assert (await admin.ask("GET", "/take-over?store=s1", authorization=bearer("admin"))).header("allow") == "POST"
        refused = await admin.ask("POST", "/take-over?store=s1", authorization=bearer("admin"))
        assert (refused.status, refused.problem) == (409, "take-over-refused")
        service.broker.append([encode_control_record(Ownership("staging", service.log_id, "s1"))])
        await eventually(lambda: service.replica.ownership.current is not None)
        service.replica.follower._gate.record_read_at = -math.inf  # as if the log had been quiet for long
        accepted = await admin.ask("POST", "/take-over?store=s1", authorization=bearer("admin"))
        assert accepted.status == 202
        await eventually(lambda: service.replica.ownership.refusal is None)
        assert (await service.ask("PUT", "/v1/kv/a", body=b"1")).status == 204
