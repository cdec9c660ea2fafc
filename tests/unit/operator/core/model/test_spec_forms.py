"""A spec may spell its durations, sizes, words and addresses as people type them elsewhere."""

import pytest

from sharedlogkv_operator.core.children.manifests import build_deployment
from tests.support.operator.objects import build_autoscaling, build_resource
from tests.support.operator.world import settled


def test_another_spelling_changes_no_pod():
    def build(servers, mode, lease, lag, shed, size, window, action, origin):
        user = {"name": "a", "secretName": "a", "rules": [{"prefix": "", "actions": [action]}]}
        spec = {
            "kafka": {"bootstrapServers": servers},
            "writeMode": mode,
            "leader": {"leaseSeconds": lease},
            "reads": {"defaultConsistency": "Bounded", "maxLagSeconds": lag, "shedAtLagSeconds": shed},
            "maxBytes": size,
            "autoscaling": build_autoscaling(mode="None", catchUpSeconds=window),
            "access": {"mode": "Authenticated", "users": [user], "corsOrigins": [origin]},
        }
        return build_resource(spec=spec)

    canonical = build("a:9092,b:9092", "Leader", 60, 0.5, 30, 1 << 30, 5400, "read", "https://a.example")
    typed = build("PLAINTEXT://a:9092, b", "leader", "1m", "500ms", "30", "1Gi", "1h30m", "READ", "https://A.example/")
    assert typed.spec == canonical.spec
    pod = build_deployment(typed, topic_id="t", owner="o", default_image="i")["spec"]["template"]["spec"]
    variables = {each["name"]: each.get("value") for each in pod["containers"][0]["env"]}
    names = ("LEASE_SECONDS", "SHED_AT_LAG_SECONDS", "MAX_BYTES")
    assert [variables[f"SLKV_REPLICA_{name}"] for name in names] == ["60", "30", "1073741824"]


@pytest.mark.asyncio
async def test_a_size_limit_above_the_memory_limit_is_pointed_out_until_it_fits():
    world = await settled(spec={"maxBytes": "4Gi", "resources": {"limits": {"memory": "256Mi"}}})
    assert "the memory limit is 256Mi" in world.condition("Oversized").message
    assert "MaxBytesAboveMemory" in world.event_reasons
    world.kube.change_spec("demo", "store", maxBytes="128Mi")
    await world.reconcile()
    assert "Oversized" not in [condition["type"] for condition in world.status["conditions"]]
