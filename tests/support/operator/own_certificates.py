"""Good and bad Secrets for `tls.secretRef`, with the reports that they cause in a store with etcd's API."""

from datetime import UTC, datetime
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa

from tests.support.certificates import create_authority, issue
from tests.support.operator.world import World

HOST = "store.demo.svc"
PUBLIC_HOST = "kv.example.com"
SHOP = {"name": "shop", "secretName": "shop", "rules": [{"prefix": "", "actions": ["read"]}]}
ETCD = {"writeMode": "Leader", "etcd": {"enabled": True}}
INVALID, EXPIRING, NO_NAME, UNLOADABLE = (
    "CertificateInvalid",
    "CertificateExpiring",
    "ServiceNameMissing",
    "AccessInvalid",
)


class Case(NamedTuple):
    """The entries of a Secret, the reported reason, and a part of its message."""

    entries: dict[str, str]
    reason: str | None = None
    words: str = ""


def build_entries(issuer, *trusted, chain=(), **options):
    leaf = issue(issuer, **{"names": [HOST], **options})
    bundle = {"ca.crt": "".join(each.pem for each in trusted)} if trusted else {}
    return {"tls.crt": "".join(each.pem for each in (leaf, *chain)), "tls.key": leaf.key_pem, **bundle}


def build_cases():
    root, other = create_authority("root"), create_authority("other")
    middle, alone = create_authority("middle", issuer=root), issue(None, names=[HOST], is_authority=False)

    def signed(**options):
        return build_entries(root, root, **options)

    def reissue(issuer, name, authority, seconds):
        return issue(issuer, name, names=(), key=authority.key, is_authority=True, valid_seconds=seconds)

    old_root, old_middle = reissue(None, "root", root, -60), reissue(root, "middle", middle, -60)
    only_crls = x509.KeyUsage(False, False, False, False, False, False, True, False, False)
    for_clients = x509.ExtendedKeyUsage([x509.OID_CLIENT_AUTH])
    return {
        "good": Case(signed()),
        "garbage": Case(signed() | {"tls.crt": "garbage"}, UNLOADABLE, "the entry tls.crt"),
        "another key and CA": Case(build_entries(other, other) | {"tls.key": root.key_pem}, UNLOADABLE, "not that of"),
        "weak key": Case(signed(key=rsa.generate_private_key(65537, 1024)), UNLOADABLE, "weak key"),
        "garbage in ca.crt": Case(signed() | {"ca.crt": "garbage"}, UNLOADABLE, "the entry ca.crt"),
        "RSA": Case(signed(key=rsa.generate_private_key(65537, 2048))),
        "upper case": Case(signed(names=[HOST.upper()])),
        "wildcard": Case(signed(names=["*.demo.svc"])),
        "self-signed": Case({**alone.entries, "ca.crt": alone.pem}),
        "intermediate": Case(build_entries(middle, root, chain=[middle])),
        "intermediate in ca.crt": Case(build_entries(middle, middle, root)),
        "renewed root": Case(build_entries(root, old_root, root)),
        "expired cross-certificate": Case(signed(chain=[reissue(other, "root", root, -60)])),
        "public": Case(build_entries(other, names=[PUBLIC_HOST]), NO_NAME, f"lacks the name {HOST}"),
        "public and expired": Case(signed(names=[PUBLIC_HOST], valid_seconds=-60), EXPIRING, "has expired"),
        "public and for clients": Case(signed(names=[PUBLIC_HOST], extensions=[for_clients]), NO_NAME, "server auth"),
        "wildcard for two labels": Case(signed(names=["*.svc"]), NO_NAME),
        "only the long name": Case(signed(names=[f"{HOST}.cluster.local"]), NO_NAME),
        "common name beside DNS names": Case(signed(common_name=HOST, names=[PUBLIC_HOST]), NO_NAME),
        "common name": Case(signed(common_name=HOST, names=[]), INVALID, "only as its common name"),
        "expiring": Case(signed(valid_seconds=14400), EXPIRING, "expires at"),
        "expiring root": Case(build_entries(root, reissue(None, "root", root, 14400)), EXPIRING, "a CA of"),
        "expired": Case(signed(valid_seconds=-60), INVALID, "has expired"),
        "not yet valid": Case(signed(age_seconds=-86400), INVALID, "is not valid before"),
        "expired root": Case(build_entries(root, old_root), INVALID, "a CA of"),
        "expired intermediate": Case(build_entries(middle, root, chain=[old_middle]), INVALID, "a CA of"),
        "for clients": Case(signed(extensions=[for_clients]), INVALID, "server auth"),
        "no signatures": Case(signed(extensions=[only_crls]), INVALID, "digital signature"),
        "another CA": Case(build_entries(root, other), INVALID, "root CA into ca.crt"),
        "another CA of that name": Case(build_entries(root, create_authority("root")), INVALID, "root CA into ca.crt"),
        "no intermediate": Case(build_entries(middle, root), INVALID, "intermediate CAs"),
        "no ca.crt": Case(build_entries(root), INVALID, "root CA into ca.crt"),
    }


def put_certificate(world, entries):
    world.kube.secrets.pop(("demo", "server"), None)
    world.change_secret("server", {name: text.encode() for name, text in entries.items()})


async def serve_certificate(entries, **spec):
    """Return a world at the present time, whose store has this Secret and the user `shop`."""
    world = World()
    world.now = datetime.now(UTC)
    put_certificate(world, entries)
    world.create(spec={"tls": {"secretRef": {"name": "server"}}, "access": {"users": [SHOP]}, **spec})
    await world.reconcile()
    world.serve()
    await world.reconcile()
    return world


def read_reports(world):
    """Return the messages about certificates and credentials, by reason."""
    reasons = INVALID, EXPIRING, NO_NAME, UNLOADABLE, "CredentialsInvalid"
    return {each["reason"]: each["message"] for each in world.status["conditions"] if each["reason"] in reasons}
