"""A missing topic is a problem that a replica reports, not a bug."""

import asyncio
import secrets

import pytest

from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.http_server.problems import report_error
from sharedlogkv_replica.log.open import open_log
from tests.support.eventually import eventually
from tests.support.log.kafka import KafkaCluster
from tests.support.replica.app import build_follower


@pytest.mark.asyncio
async def test_without_its_topic_a_replica_keeps_running_and_answers_503(kafka_cluster: KafkaCluster) -> None:
    log = open_log(f"kafka://{kafka_cluster.bootstrap_servers}/missing-{secrets.token_hex(4)}")
    follower = build_follower(log)
    try:
        async with asyncio.TaskGroup() as tasks:
            run = tasks.create_task(follower.run())
            await eventually(lambda: follower.state.readiness.reason is Reason.LOG_REFUSED, timeout_seconds=60)
            run.cancel()
        with pytest.raises(LogRefused, match="there is no topic") as refusal:
            await log.open()
        assert report_error(refusal.value).status == 503
    finally:
        await log.close()
