"""The requests for a move, and its conditions. tests/property/operator interrupts it."""

import json

import pytest
from msgspec import structs

from sharedlogkv.api.names import MOVE_LABEL, PAUSED_ANNOTATION, PLAN_ANNOTATION, PLUGIN_MANAGER
from sharedlogkv_operator.core.errors import KubeRefused
from tests.support.operator.model_cluster import ENCRYPTION, NEW_SERVERS, OLD_SERVERS, TOPIC, ModelCluster
from tests.support.operator.model_replicas import ModelReplica
from tests.support.operator.world import World, settled
from tests.support.virtual_time import in_virtual_time

FIRST_ID = "id-1"
RENAME = {"name": "demo.second", "moveFrom": FIRST_ID}
TO_NEW_KAFKA = {"kafka": {"bootstrapServers": NEW_SERVERS}, "topic": {"moveFrom": FIRST_ID}}


async def move(cluster, **commit):
    cluster.arm({})
    cluster.commit(**commit)
    await cluster.wait_until(lambda: cluster.step == "Done" and cluster.is_settled, "the move")


def list_warnings(cluster):
    return [event["reason"] for event in cluster.world.kube.events.values() if event["type"] == "Warning"]


@in_virtual_time
async def test_a_move_posts_no_warning_and_its_field_may_stay():
    cluster = ModelCluster()
    async with cluster.run():
        await move(cluster, **TO_NEW_KAFKA)
        assert (list_warnings(cluster), "Moved" in cluster.world.event_reasons) == ([], True)
        assert ("demo", "store-last-copy") not in cluster.world.kube.secrets
        bound = cluster.topic_id
        await cluster.wait(120)
        assert (cluster.topic_id, cluster.has_condition("ManifestOutdated")) == (bound, False)


@pytest.mark.parametrize("topic", [{"moveFrom": FIRST_ID}, {**RENAME, "moveFrom": "typo"}])
@in_virtual_time
async def test_nothing_moves_without_both_the_id_and_a_reason(topic):
    cluster = ModelCluster()
    async with cluster.run():
        cluster.commit(topic=topic)
        await cluster.wait(60)
        assert (cluster.step, list(cluster.kafkas[OLD_SERVERS].topics), cluster.takes_writes) == (None, [TOPIC], True)
        assert (f"set topic.moveFrom to {FIRST_ID}" in cluster.world.condition("Ready").message) == ("name" in topic)


@in_virtual_time
async def test_another_address_of_the_same_kafka_is_only_a_rollout():
    cluster = ModelCluster()
    cluster.kafkas[NEW_SERVERS] = cluster.kafkas[OLD_SERVERS]
    async with cluster.run():
        cluster.commit(**TO_NEW_KAFKA)
        await cluster.wait(60)
        assert (cluster.step, cluster.topic_id, cluster.is_settled) == (None, FIRST_ID, True)
        assert NEW_SERVERS in json.dumps(cluster.world.deployment)


@in_virtual_time
async def test_a_name_that_the_operator_has_chosen_is_asked_for_until_the_manifest_has_it():
    cluster = ModelCluster()
    async with cluster.run():
        await move(cluster, encryption=ENCRYPTION, topic={"moveFrom": FIRST_ID})
        assert f"topic.name to {TOPIC}-rescued-1" in cluster.world.condition("ManifestOutdated").message
        assert cluster.status["encryption"]["key"] == ENCRYPTION["key"]
        cluster.commit(topic={"name": f"{TOPIC}-rescued-1", "moveFrom": FIRST_ID})
        await cluster.wait_until(lambda: not cluster.has_condition("ManifestOutdated"), "the end of the condition")


@pytest.mark.parametrize(("managers", "is_outdated"), [([PLUGIN_MANAGER], True), ([PLUGIN_MANAGER, "flux"], False)])
@in_virtual_time
async def test_a_name_that_only_the_plugin_owns_is_asked_for(managers, is_outdated):
    cluster = ModelCluster()
    async with cluster.run():
        await move(cluster, topic=RENAME)
        fields = {"f:spec": {"f:topic": {"f:name": {}}}}
        cluster.world.body["metadata"]["managedFields"] = [{"manager": each, "fieldsV1": fields} for each in managers]
        await cluster.wait(60)
        assert cluster.has_condition("ManifestOutdated") == is_outdated


@in_virtual_time
async def test_a_revert_after_the_switch_only_raises_a_condition():
    cluster = ModelCluster()
    async with cluster.run():
        await move(cluster, **TO_NEW_KAFKA)
        pods = set(cluster.replicas)
        cluster.commit(kafka={"bootstrapServers": OLD_SERVERS}, topic={})
        await cluster.wait(60)
        assert (set(cluster.replicas), cluster.is_settled, list_warnings(cluster)) == (pods, True, ["ManifestOutdated"])
        assert f"kafka to {NEW_SERVERS}" in cluster.world.condition("ManifestOutdated").message


@in_virtual_time
async def test_the_former_address_can_be_used_once_it_leads_to_the_new_kafka():
    cluster = ModelCluster()
    async with cluster.run():
        await move(cluster, **TO_NEW_KAFKA)
        bound, cluster.kafkas[OLD_SERVERS] = cluster.topic_id, cluster.kafkas[NEW_SERVERS]
        for topic in ({"moveFrom": bound}, {}):
            cluster.commit(kafka={"bootstrapServers": OLD_SERVERS}, topic=topic)
            await cluster.wait(60)
        assert (cluster.topic_id, cluster.has_condition("ManifestOutdated")) == (bound, False)
        assert NEW_SERVERS not in json.dumps(cluster.world.deployment)


@in_virtual_time
async def test_a_target_with_records_is_refused_and_the_writes_go_on():
    cluster = ModelCluster()
    async with cluster.run():
        kafka = cluster.kafkas[OLD_SERVERS]
        kafka.add_topic("demo.second", replication_factor=3, config=kafka.topics[TOPIC].config)

        async def read_end_offset(_):
            return 7

        kafka.read_end_offset = read_end_offset
        cluster.commit(topic=RENAME)
        await cluster.wait_until(lambda: cluster.problem, "the problem")
        assert "is not new" in cluster.problem
        assert (cluster.world.condition("Stalled").reason, cluster.takes_writes) == ("MoveFailed", True)


@in_virtual_time
async def test_a_rescue_takes_another_name_if_a_topic_with_records_has_replaced_the_bound_one():
    cluster = ModelCluster()
    async with cluster.run():
        kafka = cluster.kafkas[OLD_SERVERS]
        config, read_end = kafka.topics[TOPIC].config, kafka.read_end_offset
        kafka.lose_topic(TOPIC)
        kafka.add_topic(TOPIC, replication_factor=3, config=config)

        async def read_end_offset(name):
            return 1 if name == TOPIC else await read_end(name)

        kafka.read_end_offset = read_end_offset
        await move(cluster, topic={"moveFrom": FIRST_ID})
        assert cluster.status["topic"]["name"] == f"{TOPIC}-rescued-1"


@in_virtual_time
async def test_a_namespace_without_room_gets_the_command_for_a_rescue_in_place():
    cluster = ModelCluster()
    async with cluster.run():
        dry_run = cluster.world.kube.dry_run_child

        async def refuse_second(manifest):
            if MOVE_LABEL in manifest["metadata"]["labels"]:
                raise KubeRefused("exceeded quota")
            return await dry_run(manifest)

        cluster.world.kube.dry_run_child = refuse_second
        cluster.commit(topic=RENAME)
        await cluster.wait_until(lambda: cluster.problem, "the problem")
        assert cluster.problem.endswith("kubectl slkv rescue store -n demo --in-place")
        assert cluster.takes_writes


@in_virtual_time
async def test_replicas_of_an_earlier_release_get_no_new_topic(monkeypatch):
    cluster, read_status = ModelCluster(), ModelReplica.read_status
    async with cluster.run():
        monkeypatch.setattr(ModelReplica, "read_status", lambda self: structs.replace(read_status(self), features=()))
        cluster.commit(topic=RENAME)
        await cluster.wait_until(lambda: cluster.problem, "the problem")
        assert cluster.problem.endswith("upgrade the store, or run: kubectl slkv rescue store -n demo")
        assert list(cluster.kafkas[OLD_SERVERS].topics) == [TOPIC]
        cluster.restart_operator(replica_image="image:2")
        await cluster.wait_until(lambda: "image:2" in json.dumps(cluster.world.deployment), "the upgrade")
        monkeypatch.undo()
        await cluster.wait_until(lambda: cluster.step == "Done", "the move")


@in_virtual_time
async def test_a_copy_that_keeps_failing_stops_the_writes_ever_more_rarely(monkeypatch):
    cluster = ModelCluster()
    async with cluster.run():
        monkeypatch.setattr(ModelReplica, "load_page", lambda self, data: None)
        cluster.commit(topic=RENAME)
        await cluster.wait(300)
        assert (cluster.status["move"]["failures"], cluster.takes_writes) == (4, True)  # after 5, 20 and 80 s
        monkeypatch.undo()
        await move(cluster, console={"enabled": False})


@in_virtual_time
async def test_a_topic_that_a_failed_attempt_has_begun_in_plain_is_not_used_for_encrypted_data(monkeypatch):
    cluster = ModelCluster()
    async with cluster.run():
        monkeypatch.setattr(ModelReplica, "load_page", lambda self, data: None)
        cluster.commit(topic=RENAME)
        await cluster.wait_until(lambda: cluster.problem, "the failure")
        cluster.commit(encryption=ENCRYPTION)
        await cluster.wait_until(lambda: "name another topic" in cluster.problem, "the advice")
        monkeypatch.undo()
        await move(cluster, topic={**RENAME, "name": "demo.third"})
        assert cluster.status["encryption"]["key"] == ENCRYPTION["key"]


@in_virtual_time
async def test_a_decrypting_move_that_gets_its_encryption_back_says_how_to_go_on():
    cluster = ModelCluster()
    async with cluster.run(encryption=ENCRYPTION):
        cluster.arm({})
        cluster.commit(encryption=None, topic=RENAME)
        await cluster.wait_until(lambda: cluster.has_condition("Decrypted"), "the warning")
        cluster.commit(encryption=ENCRYPTION)
        await cluster.wait_until(lambda: "name another" in cluster.problem, "the advice")
        await move(cluster, topic={**RENAME, "name": "demo.third"})
        assert cluster.status["encryption"]["key"] == ENCRYPTION["key"]


@in_virtual_time
async def test_a_pause_during_the_copy_waits_until_the_store_takes_writes_again(monkeypatch):
    cluster, load_page = ModelCluster(), ModelReplica.load_page

    def pause_and_load(replica, data):
        cluster.world.annotate({PAUSED_ANNOTATION: "true"})
        return load_page(replica, data=data)

    async with cluster.run():
        monkeypatch.setattr(ModelReplica, "load_page", pause_and_load)
        cluster.arm({})
        cluster.commit(topic=RENAME)
        await cluster.wait_until(lambda: cluster.has_condition("Paused") and cluster.takes_writes, "the pause")
        assert cluster.step == "Replacing"


@in_virtual_time
async def test_no_automatic_rescue_begins_if_another_cluster_has_the_address():
    cluster = ModelCluster()
    async with cluster.run(topic={"onLoss": "Rescue"}):
        cluster.status["topic"]["clusterId"] = "the-bound-cluster"
        cluster.kafkas[OLD_SERVERS].lose_topic(TOPIC)
        await cluster.wait_until(lambda: cluster.has_condition("RescueWithheld"), "the condition")
        assert "the-bound-cluster" in cluster.world.condition("RescueWithheld").message
        cluster.world.kube.delete("demo", "store")
        await cluster.wait(60)
        assert "the-bound-cluster" in cluster.world.condition("RescueWithheld").message
        assert not cluster.kafkas[OLD_SERVERS].topics


@in_virtual_time
async def test_a_plan_lists_the_move_and_reports_no_loss():
    cluster = ModelCluster()
    async with cluster.run():
        cluster.world.annotate({PLAN_ANNOTATION: "true"})
        cluster.commit(**TO_NEW_KAFKA)
        await cluster.wait(60)
        assert f"move the store to a new topic at {NEW_SERVERS}" in cluster.status["plan"]
        assert (cluster.has_condition("LastCopy"), cluster.kafkas[NEW_SERVERS].topics) == (False, {})


@pytest.mark.parametrize("allows_loss", [False, True])
@pytest.mark.asyncio
async def test_a_new_resource_whose_manifest_names_a_move_does_not_start_empty_by_mistake(allows_loss):
    world = World()
    world.create(spec={"topic": {**RENAME, "allowDataLoss": allows_loss}})
    await world.reconcile()
    assert (bool(world.kafka.topics), world.deployment is not None) == (allows_loss, allows_loss)
    assert (world.condition("Stalled").reason == "DataLossNotAllowed") != allows_loss
    assert ("RestoreWarning" in world.event_reasons) == allows_loss


@pytest.mark.asyncio
async def test_a_rescued_store_keeps_its_leader_if_the_spec_says_leaderless():
    world = await settled()
    world.status["topic"]["rescued"] = True
    world.kube.change_spec("demo", "store", writeMode="Leaderless")
    await world.reconcile()
    assert world.write_mode == "Leader"
    assert "writeMode to Leader" in world.condition("ManifestOutdated").message


@in_virtual_time
async def test_a_move_to_a_plain_topic_warns_from_before_the_copy_until_the_store_is_encrypted_again():
    cluster = ModelCluster()
    async with cluster.run(encryption=ENCRYPTION):
        cluster.arm({})
        cluster.commit(encryption=None, topic=RENAME)
        await cluster.wait_until(lambda: cluster.has_condition("Decrypted"), "the warning")
        assert cluster.step == "Preparing"
        await cluster.wait_until(lambda: cluster.step == "Done" and cluster.is_settled, "the move")
        cluster.restart_operator()
        await cluster.wait(300)
        assert (cluster.has_condition("Decrypted"), cluster.status["decrypted"]) == (True, True)
        assert list_warnings(cluster).count("EncryptionRemoved") == 1
        cluster.commit(encryption=ENCRYPTION, topic={"name": "demo.third", "moveFrom": cluster.topic_id})
        await cluster.wait_until(lambda: "encryption" in cluster.status and cluster.is_settled, "the way back")
        assert (cluster.has_condition("Decrypted"), "decrypted" in cluster.status) == (False, False)


@pytest.mark.parametrize(("before", "after"), [(None, None), (None, ENCRYPTION), (ENCRYPTION, ENCRYPTION)])
@in_virtual_time
async def test_a_move_that_keeps_or_adds_encryption_does_not_warn_of_plain_data(before, after):
    cluster = ModelCluster()
    async with cluster.run(encryption=before):
        await move(cluster, encryption=after, topic=RENAME)
        assert ("EncryptionRemoved" in list_warnings(cluster), "decrypted" in cluster.status) == (False, False)
