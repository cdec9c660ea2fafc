"""Every endpoint, for every role and every kind of credentials, with and without TLS.

The endpoints come from the routers. The expected results are written down here, so a new endpoint fails the tests
until it has a row in `EXPECTED`. test_hidden_keys.py has the rules within transactions, watches and leases.
"""

import base64
import itertools
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from sharedlogkv_replica.http_api.admin import AdminHandler
from sharedlogkv_replica.http_api.routes import DataHandler
from tests.support.certificates import issue
from tests.support.eventually import eventually
from tests.support.replica.access import Issuer, bearer, build_policy, build_user, token_of
from tests.support.replica.http import Service, serving
from tests.support.replica.tls_port import TlsPort

pytestmark = pytest.mark.asyncio

ISSUER = Issuer()
USERS = (
    build_user("no-rules"),
    build_user("reader", "read", prefix="shop/"),
    build_user("writer", "write", prefix="shop/"),
    build_user("shop-admin", "admin", prefix="shop/"),
    build_user("blog-admin", "admin", prefix="blog/"),
    build_user("all-keys", "read", "write"),
    build_user("monitor", "monitor"),
    build_user("admin", "admin"),
)
POLICY = build_policy(*USERS, serviceAccountIssuer=ISSUER.document)
KEY = "shop/a"

STRANGER = "stranger"  # is no user
EVERYONE = {STRANGER, *(user["name"] for user in USERS)}
READERS = {"reader", "shop-admin", "all-keys", "admin"}
WRITERS = {"writer", "shop-admin", "all-keys", "admin"}

EXPECTED = {
    (port, method, path): (roles, status)
    for port, methods, path, roles, status in (
        ("data", "GET HEAD", "/v1/kv/{key}", READERS, 200),
        ("data", "PUT DELETE", "/v1/kv/{key}", WRITERS, 204),
        ("data", "GET HEAD", "/v1/kv", READERS | {"blog-admin"}, 200),
        ("data", "GET", "/v1/watch", READERS | {"blog-admin"}, 200),
        ("data", "POST", "/v1/txn", READERS | WRITERS | {"blog-admin"}, 501),  # this store has no leader
        ("data", "GET HEAD POST", "/v1/leases", WRITERS | {"blog-admin"}, 501),
        ("data", "GET HEAD DELETE", "/v1/leases/{id}", WRITERS | {"blog-admin"}, 501),
        ("data", "POST", "/v1/leases/{id}/keepalive", WRITERS | {"blog-admin"}, 501),
        ("data", "GET HEAD", "/v1/openapi.yaml", READERS | {"blog-admin"}, 200),
        ("admin", "GET HEAD", "/livez", EVERYONE, 200),
        ("admin", "GET HEAD", "/readyz", EVERYONE, 200),
        ("admin", "GET HEAD", "/metrics", {"monitor", "admin"}, 200),
        ("admin", "GET HEAD", "/status", {"monitor", "admin"}, 200),
        ("admin", "POST", "/leader/transfer", {"admin"}, 409),  # the command runs, but there is no leader
        ("admin", "POST", "/take-over", {"admin"}, 409),
    )
    for method in methods.split()
}
"""The roles that may use each endpoint, and the status that they get."""

AUTHORIZATIONS: dict[str, Callable[[str], str]] = {
    "bearer": bearer,
    "basic": lambda role: "Basic " + base64.b64encode(f"admin:{token_of(role)}".encode()).decode(),
    "service-account": ISSUER.bearer,
}


def list_endpoints(service: Service) -> list[tuple[str, str, str]]:
    """Return port, method and path of all endpoints of both routers."""
    found = []
    for port, server in (("data", service.server), ("admin", service.admin)):
        handler = server.state.handler
        assert isinstance(handler, DataHandler | AdminHandler)
        found += [(port, method.decode(), each.path) for each in handler.router.endpoints for method in each.methods]
    assert sorted(found) == sorted(EXPECTED)
    return found


async def check(service: Service, endpoint: tuple[str, str, str], role: str, kind: str, status: int) -> None:
    """Send a request and check its result. Repeat it if the connection stays open, so that it meets the caches."""
    port, method, path = endpoint
    if service.replica.store.get(KEY.encode()) is None:
        await service.put(KEY, b"stored-value")
    end = service.broker.end
    certificate = issue(service.tls.ca, role) if kind == "certificate" and service.tls else None
    headers = {"authorization": AUTHORIZATIONS[kind](role)} if kind in AUTHORIZATIONS else {}
    client = await service.connect(port=service.admin.port if port == "admin" else None, certificate=certificate)
    query = "?ttl=60" if (method, path) == ("POST", "/v1/leases") else ""
    for _ in range(2):
        body = b"stored-value" if method == "PUT" else None
        reply = await client.ask(method, path.format(key=KEY, id="694d2f0c8a1b3e57") + query, body=body, **headers)
        assert reply.status == status, (endpoint, role, reply)
        assert ("www-authenticate" in dict(reply.headers)) == (status == 401)
        assert b"stored-value" not in reply.body or role in READERS or kind == "none"
        if reply.header("connection") == "close" or (path, status) == ("/v1/watch", 200):
            break
    await client.close()
    assert (service.broker.end > end) == (status == 204), (endpoint, role)
    await eventually(lambda: service.replica.position == service.broker.end)


@pytest.mark.parametrize(("kind", "tls"), [*itertools.product(AUTHORIZATIONS, (False, True)), ("certificate", True)])
async def test_each_endpoint_serves_exactly_its_roles(kind: str, tls: bool, tmp_path: Path) -> None:
    async with serving(policy=POLICY, tls=TlsPort(tmp_path) if tls else None) as service:
        for endpoint, role in itertools.product(list_endpoints(service), sorted(EVERYONE)):
            roles, status = EXPECTED[endpoint]
            refusal = 401 if role == STRANGER else 403
            await check(service, endpoint, role, kind, status if role in roles else refusal)


@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.parametrize("mode", ["authenticated", "open", "no file"])
async def test_the_mode_decides_what_needs_no_credentials(mode: str, tls: bool, tmp_path: Path) -> None:
    policy = None if mode == "no file" else build_policy(*USERS, open=mode == "open")
    acts_as = {"authenticated": {STRANGER}, "open": {"all-keys"}, "no file": {"all-keys", "monitor"}}[mode]
    async with serving(policy=policy, tls=TlsPort(tmp_path) if tls else None) as service:
        for endpoint in list_endpoints(service):
            roles, status = EXPECTED[endpoint]
            refusal = 403 if mode == "no file" else 401
            await check(service, endpoint, STRANGER, "none", status if roles & acts_as else refusal)


async def test_the_header_takes_precedence_over_the_certificate(tmp_path: Path) -> None:
    tls = TlsPort(tmp_path)
    async with serving(policy=POLICY, tls=tls) as service:
        client = await service.connect(certificate=issue(tls.ca, "admin"))
        assert (await client.ask("GET", "/v1/kv")).status == 200
        assert (await client.ask("GET", "/v1/kv", authorization=bearer("writer"))).status == 403
        assert (await client.ask("GET", "/v1/kv", authorization=bearer(STRANGER))).status == 401


async def test_a_certificate_expires_on_an_open_connection(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tls = TlsPort(tmp_path)
    certificate = issue(tls.ca, "reader")
    async with serving(policy=POLICY, tls=tls) as service:
        await service.put(KEY, b"1")
        client = await service.connect(certificate=certificate)
        for _ in range(2):
            await client.ask("GET", f"/v1/kv/{KEY}")
        assert service.counters.fast_gets == 1
        monkeypatch.setattr(time, "time", lambda: certificate.expires_at)
        service.server.state.clock.tick()
        assert (await client.ask("GET", f"/v1/kv/{KEY}")).status == 401
