"""The events about a changed CA, for clients that read it only once."""

from dataclasses import replace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256

from tests.support.certificates import create_authority, issue
from tests.support.operator.world import World, settled

pytestmark = pytest.mark.asyncio

DAY_SECONDS = 86400
OWN_CERTIFICATE = {"mode": "Enabled", "caOverlapSeconds": 60, "secretRef": {"name": "server"}}


async def take_warnings(world, *, after_seconds=0):
    """Run two passes in a new operator, and return the messages of their events about CAs, by reason."""
    world.kube.events.clear()
    world.wait(after_seconds)
    world.restart_operator()
    for _ in range(2):
        await world.reconcile()
    events = [event for event in world.kube.events.values() if event["reason"].startswith("CA")]
    assert all((event["type"], event["count"]) == ("Warning", 1) for event in events)
    return {event["reason"]: event["message"] for event in events}


def serve(world, certificate, *trusted, chain=()):
    entries = {"tls.crt": "".join(each.pem for each in (certificate, *chain)), "tls.key": certificate.key_pem}
    entries["ca.crt"] = "".join(each.pem for each in trusted)
    world.change_secret("server", {name: text.encode() for name, text in entries.items()})


async def serving(*arguments, **options):
    world = World()
    serve(world, *arguments, **options)
    world.create(spec={"tls": OWN_CERTIFICATE})
    assert await take_warnings(world) == {}
    return world


def issue_without_extensions(authority):
    leaf = issue(authority)
    old = leaf.parsed
    times = old.not_valid_before_utc, old.not_valid_after_utc
    builder = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), old.serial_number, *times)
    return replace(leaf, parsed=builder.sign(authority.key, SHA256()))


async def test_each_phase_that_needs_an_action_has_one_event():
    world = await settled()
    del world.kube.secrets["demo", "store-operator"]
    assert await take_warnings(world) == {
        "CAAdded": "ca.crt of the Secret store-admin has a new CA. Before 2026-01-02T00:00:00Z, update all copies of "
        "this file, and restart clients that read the CA only at their start, such as kube-apiserver"
    }
    assert list(await take_warnings(world, after_seconds=DAY_SECONDS)) == ["CAChanged"]
    assert await take_warnings(world, after_seconds=DAY_SECONDS) == {}
    assert len(world.status["tls"]["authorities"]) == 1


async def test_a_ca_that_is_replaced_at_once_has_one_event():
    world = await settled()
    for role in ("operator", "admin", "replica"):
        del world.kube.secrets["demo", f"store-{role}"]
    assert list(await take_warnings(world)) == ["CAChanged"]


async def test_a_renewed_certificate_a_new_token_and_an_unknown_past_have_no_event():
    world = await settled()
    certificate = world.read_secret("store-replica")["tls.crt"]
    del world.kube.secrets["demo", "store-admin"]
    assert await take_warnings(world, after_seconds=70 * DAY_SECONDS) == {}
    assert world.read_secret("store-replica")["tls.crt"] != certificate
    trust = world.status.pop("tls")
    assert await take_warnings(world) == {}
    assert world.status["tls"] == trust


async def test_a_store_without_tls_has_no_event():
    world = await settled()
    world.kube.change_spec("demo", "store", tls={"mode": "Disabled", "caOverlapSeconds": 60})
    del world.kube.secrets["demo", "store-operator"]
    assert await take_warnings(world) == await take_warnings(world, after_seconds=60) == {}
    assert "tls" not in world.status


@pytest.mark.parametrize("sign", [issue, issue_without_extensions])
async def test_the_phases_of_a_users_own_certificate_have_the_same_events(sign):
    old, new = create_authority(), create_authority()
    world = await serving(sign(old), old)
    serve(world, sign(old), old, new)
    (added,) = (await take_warnings(world)).items()
    assert added[0] == "CAAdded"
    assert "Before the certificate in the Secret server changes" in added[1]
    serve(world, sign(new), old, new)
    assert list(await take_warnings(world)) == ["CAChanged"]
    serve(world, sign(new), new)
    assert await take_warnings(world) == {}


async def test_without_ca_crt_only_another_root_has_an_event_also_after_a_time_without_the_secret():
    root = create_authority()
    first, second = create_authority("R1", issuer=root), create_authority("R2", issuer=root)
    world = await serving(issue(first), chain=[first])
    serve(world, issue(second), chain=[second])
    assert await take_warnings(world) == {}
    del world.kube.secrets["demo", "server"]
    assert await take_warnings(world) == {}
    serve(world, issue(create_authority()))
    assert "the CA of the certificate in the Secret server" in (await take_warnings(world))["CAChanged"]


async def test_the_operators_ca_matters_only_while_it_signs_for_the_clients():
    world, authority = await settled(), create_authority()
    serve(world, issue(authority, names=["store.demo.svc"]), authority)
    world.kube.change_spec("demo", "store", tls=OWN_CERTIFICATE)
    assert list(await take_warnings(world)) == ["CAChanged"]
    del world.kube.secrets["demo", "store-operator"]
    assert await take_warnings(world) == await take_warnings(world, after_seconds=60) == {}


async def test_the_operators_ca_matters_if_the_own_certificate_lacks_the_services_name():
    world = await serving(issue(create_authority(), names=["kv.example.com"]))
    del world.kube.secrets["demo", "store-operator"]
    assert "Before 2026-01-01T00:01:00Z" in (await take_warnings(world))["CAAdded"]
