"""The renewal of certificates and the rotation of the CA, checked by the X.509 verifier of cryptography."""

from datetime import timedelta

import pytest
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store, VerificationError

from sharedlogkv_operator.core.errors import KubeUnavailable
from tests.support.operator.world import World, set_interference, settled

pytestmark = pytest.mark.asyncio

DAY_SECONDS = timedelta(days=1).total_seconds()


def read_bundle(world: World) -> list[x509.Certificate]:
    pem = world.read_secret("store-admin")["ca.crt"]
    assert pem == world.read_secret("store-replica")["ca.crt"]
    return x509.load_pem_x509_certificates(pem)


def read_certificate(world: World) -> x509.Certificate:
    return x509.load_pem_x509_certificate(world.read_secret("store-replica")["tls.crt"])


def verify(world: World, certificate: x509.Certificate, bundle: list[x509.Certificate], name: str = "store") -> None:
    verifier = PolicyBuilder().store(Store(bundle)).time(world.now).build_server_verifier(x509.DNSName(name))
    verifier.verify(certificate, [])


async def advance(world: World, seconds: float) -> bool:
    """Wait, run a pass, and check that the old and the new files work together. Return True for a new certificate."""
    old_certificate, old_bundle = read_certificate(world), read_bundle(world)
    world.wait(seconds)
    await world.reconcile()
    for certificate in (old_certificate, read_certificate(world)):
        for bundle in (old_bundle, read_bundle(world)):
            verify(world, certificate, bundle)
    return read_certificate(world) != old_certificate


async def test_the_certificate_has_all_names_and_suits_a_slow_clock() -> None:
    world = await settled()
    world.kube.change_spec("demo", "store", tls={**world.body["spec"]["tls"], "dnsNames": ["kv.example"]})
    assert await advance(world, 0)
    world.wait(-600)
    for name in ("store.demo", "store.demo.svc", "store.demo.svc.cluster.local", "localhost", "kv.example"):
        verify(world, read_certificate(world), read_bundle(world), name)
    with pytest.raises(VerificationError):
        verify(world, read_certificate(world), read_bundle(await settled()))


async def test_the_certificate_is_renewed_after_two_thirds_of_its_life() -> None:
    world = await settled()
    assert not await advance(world, 59 * DAY_SECONDS)
    assert await advance(world, DAY_SECONDS)


async def test_clients_trust_the_replicas_for_longer_than_a_ca_lives() -> None:
    world = await settled()
    for _ in range(11 * 365 // 14):
        await advance(world, 14 * DAY_SECONDS)
    assert len(read_bundle(world)) == 1


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_deleted_ca_is_replaced_in_three_phases(restarts: bool) -> None:
    world = await settled()
    (old,) = read_bundle(world)
    del world.kube.secrets["demo", "store-operator"]
    phases = []
    for seconds in (0, DAY_SECONDS - 1, 1, DAY_SECONDS - 1, 1):
        if restarts:
            world.restart_operator()
        phases.append((await advance(world, seconds), len(read_bundle(world))))
    assert phases == [(False, 2), (False, 2), (True, 2), (False, 2), (False, 1)]
    assert old not in read_bundle(world)


async def test_the_overlap_begins_when_the_ca_is_published() -> None:
    world = await settled()
    del world.kube.secrets["demo", "store-operator"]

    def lose_response(moment: str) -> None:
        if moment == "after write_secret":
            raise KubeUnavailable("no answer")

    set_interference(world, lose_response)
    await world.reconcile()
    set_interference(world, lambda _: None)
    assert not await advance(world, 2 * DAY_SECONDS)
    assert await advance(world, DAY_SECONDS)


async def test_deleting_the_ca_and_the_certificate_removes_the_old_ca_at_once() -> None:
    world = await settled()
    (old,) = read_bundle(world)
    for name in ("store-operator", "store-replica"):
        del world.kube.secrets["demo", name]
        await world.reconcile()
    assert old not in read_bundle(world)


@pytest.mark.parametrize("days", [91, 4000])
async def test_expired_certificates_are_replaced_at_once(days: int) -> None:
    world = await settled()
    world.wait(days * DAY_SECONDS)
    await world.reconcile()
    verify(world, read_certificate(world), read_bundle(world))


@pytest.mark.parametrize("name", ["store-operator", "store-admin", "store-replica"])
@pytest.mark.parametrize("damage", [b"", b"\xff", b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"])
async def test_each_damaged_entry_is_repaired_and_clients_keep_their_ca(name: str, damage: bytes) -> None:
    world = await settled()
    bundle = read_bundle(world)
    for entry in world.read_secret(name):
        world.change_secret(name, {entry: damage})
        await world.reconcile()
        assert world.read_secret(name)[entry] != damage
        verify(world, read_certificate(world), bundle)
        world.take_writes()
        await world.reconcile()
        assert world.take_writes() == []


async def test_an_idle_pass_parses_no_key(monkeypatch: pytest.MonkeyPatch) -> None:
    world = await settled()
    monkeypatch.delattr("sharedlogkv_operator.core.certificates.parse_key_pair")
    assert not await advance(world, 15)
