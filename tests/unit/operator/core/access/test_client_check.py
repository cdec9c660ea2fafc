"""The status says when clients with a generated Secret can't connect or log in."""

import ssl
from unittest.mock import Mock

import pytest
from cryptography import x509
from msgspec import structs

from sharedlogkv_operator.core.errors import KubeUnavailable
from sharedlogkv_operator.reconcile import client_reports
from sharedlogkv_replica.replication.status import FEATURES
from tests.support.operator.own_certificates import (
    ETCD,
    EXPIRING,
    INVALID,
    NO_NAME,
    SHOP,
    UNLOADABLE,
    build_cases,
    put_certificate,
    read_reports,
    serve_certificate,
)
from tests.support.operator.world import build_leader_status, failing, set_interference, settled
from tests.unit.operator.access_file import identify

pytestmark = pytest.mark.asyncio

CASES = build_cases()
GOOD = CASES["good"].entries
PAUSED = {"sharedlog.dev/paused": "true"}
DAY_SECONDS = 86400


async def list_reasons(world, *, after_seconds=0):
    world.wait(after_seconds)
    await world.reconcile()
    return list(read_reports(world))


def read_health(world):
    return [world.condition(type_).status.value for type_ in ("Ready", "Available")]


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
async def test_a_certificate_is_judged_as_clients_judge_it(case):
    reports = read_reports(await serve_certificate(case.entries, **ETCD))
    assert next(iter(reports), None) == case.reason
    assert case.words in reports.get(case.reason, "")


@pytest.mark.parametrize("name", ["expired", "public", "weak key"])
async def test_a_correction_ends_the_report(name):
    world = await serve_certificate(CASES[name].entries)
    put_certificate(world, GOOD)
    assert await list_reasons(world) == []


async def test_a_damaged_name_is_reported_and_ends_no_pass():
    damaged = ssl.PEM_cert_to_DER_cert(GOOD["tls.crt"]).replace(b"root", b"r\xffot")
    world = await serve_certificate(GOOD | {"tls.crt": ssl.DER_cert_to_PEM_cert(damaged)})
    assert await list_reasons(world) == [UNLOADABLE]


async def test_a_common_name_is_enough_without_etcds_api():
    world = await serve_certificate(CASES["common name"].entries)
    assert (await list_reasons(world), read_health(world)) == ([NO_NAME], ["True", "True"])


async def test_the_report_follows_the_clock_to_the_second():
    world = await serve_certificate(GOOD)
    assert await list_reasons(world, after_seconds=1.5 * DAY_SECONDS) == [EXPIRING]
    world.now = x509.load_pem_x509_certificate(GOOD["ca.crt"].encode()).not_valid_after_utc
    assert (await list_reasons(world, after_seconds=-1), read_health(world)) == ([EXPIRING], ["True", "True"])
    assert (await list_reasons(world, after_seconds=1), read_health(world)) == ([INVALID], ["False", "False"])


async def test_one_handshake_serves_all_users_and_passes(monkeypatch):
    handshake = Mock(wraps=client_reports.try_handshake)
    monkeypatch.setattr(client_reports, "try_handshake", handshake)
    await list_reasons(await serve_certificate(GOOD), after_seconds=900)
    assert handshake.call_count == 1


async def test_a_missing_name_is_an_outage_only_with_an_old_replica():
    world = await serve_certificate(CASES["public"].entries)
    world.add_pod("store-1-a", ip="10.0.0.1", is_ready=True)
    for features, reason, health in (((), INVALID, "False"), (FEATURES, NO_NAME, "True")):
        world.replicas.statuses["10.0.0.1"] = structs.replace(build_leader_status("store-1-a"), features=features)
        assert (await list_reasons(world), read_health(world)) == ([reason], [health, health])


@pytest.mark.parametrize(("name", "available"), [("good", "True"), ("expired", "False")])
async def test_without_the_secret_the_last_certificate_counts(name, available):
    world = await serve_certificate(CASES[name].entries)
    del world.kube.secrets["demo", "server"]
    world.restart_operator()
    assert UNLOADABLE in await list_reasons(world)
    assert read_health(world) == ["False", available]


@pytest.mark.parametrize("name", ["another key and CA", "garbage in ca.crt"])
async def test_clients_keep_the_ca_of_the_last_good_certificate(name):
    world = await serve_certificate(GOOD)
    put_certificate(world, CASES[name].entries)
    await world.reconcile()
    assert GOOD["ca.crt"].encode() in world.read_secret("shop")["SLKV_CA"]


async def test_a_leaked_ca_is_withdrawn_while_the_own_certificate_is_broken():
    world = await serve_certificate(CASES["garbage"].entries)
    leaked = world.read_secret("store-operator")["ca.crt"]
    del world.kube.secrets["demo", "store-operator"], world.kube.secrets["demo", "store-replica"]
    await world.reconcile()
    assert leaked not in world.read_secret("shop")["ca.crt"]


async def test_a_report_outlasts_a_failed_read():
    world = await serve_certificate(CASES["public"].entries)
    set_interference(world, failing("get_secret", KubeUnavailable("fault")))
    assert await list_reasons(world) == [NO_NAME]


async def test_a_rejected_certificate_blocks_no_child_and_no_revocation():
    world = await serve_certificate(CASES["expired"].entries)
    token = world.read_secret("shop")["SLKV_TOKEN"]
    world.kube.change_spec("demo", "store", replicas=5, access={"mode": "Authenticated", "users": []})
    assert await list_reasons(world) == [INVALID]
    assert (identify(world, token), world.deployment["spec"]["replicas"]) == ([], 5)


@pytest.mark.parametrize(
    ("name", "entry"),
    [
        *(("store-admin", entry) for entry in ("SLKV_URL", "SLKV_TOKEN", "ca.crt", "ETCDCTL_PASSWORD", None)),
        *(("shop", entry) for entry in ("SLKV_TOKEN", "SLKV_CA", "ETCDCTL_ENDPOINTS", None)),
    ],
)
async def test_an_edited_or_deleted_secret_is_reported_until_it_is_repaired(name, entry):
    world = await serve_certificate(GOOD, **ETCD)
    world.annotate(PAUSED)
    if entry:
        world.change_secret(name, {entry: b"x" * 32})
    else:
        del world.kube.secrets["demo", name]
    await world.reconcile()
    message = read_reports(world)["CredentialsInvalid"]
    assert f"the Secret {name} " in message
    assert (entry or "is missing") in message
    world.annotate(dict.fromkeys(PAUSED, "false"))
    assert await list_reasons(world) == []


async def test_a_token_that_cant_reach_the_replicas_is_reported():
    world = await settled()
    world.kube.secrets["demo", "store-replica"]["immutable"] = True
    del world.kube.secrets["demo", "store-admin"]
    assert (await list_reasons(world), read_health(world)) == (["CredentialsInvalid"], ["False", "False"])


async def test_the_operators_certificate_expires_in_a_paused_store():
    world = await settled()
    world.annotate(PAUSED)
    assert await list_reasons(world, after_seconds=80 * DAY_SECONDS) == [EXPIRING]
    assert await list_reasons(world, after_seconds=10 * DAY_SECONDS) == [INVALID]
    world.annotate(dict.fromkeys(PAUSED, "false"))
    assert await list_reasons(world) == []


@pytest.mark.parametrize(
    "change",
    [
        {"tls": {"mode": "Disabled", "caOverlapSeconds": 60}},
        {"tls": {"mode": "Enabled", "caOverlapSeconds": 60, "secretRef": {"name": "server"}}},
        {"access": {"mode": "Authenticated", "users": [SHOP]}},
        ETCD,
    ],
)
async def test_a_change_that_waits_in_a_paused_store_is_no_outage(change):
    world = await settled()
    world.annotate(PAUSED)
    put_certificate(world, CASES["expired"].entries)
    world.kube.change_spec("demo", "store", **change)
    assert await list_reasons(world) == []
    assert world.condition("Available").status.value == "True"


async def test_no_phase_of_a_new_ca_is_reported():
    world = await settled(spec={"access": {"users": [SHOP]}})
    del world.kube.secrets["demo", "store-operator"]
    for _ in range(3):
        assert await list_reasons(world, after_seconds=DAY_SECONDS) == []
