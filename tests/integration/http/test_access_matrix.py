"""Every endpoint of HTTP, gRPC and the JSON gateway, for every role and kind of credentials, with and without TLS.

The endpoints come from the routers and the method table. The expected results are written down here, so a new endpoint
fails the tests until it has a row in `EXPECTED` or `EXPECTED_CALLS`. test_hidden_keys.py and ../etcd_api/test_access.py
have the rules within transactions, watches and leases.
"""

import base64
import itertools
from collections.abc import Callable
from pathlib import Path

import pytest

from sharedlogkv_replica.etcd_api.unsupported import list_unsupported_methods
from sharedlogkv_replica.grpc_server.status import StatusError
from sharedlogkv_replica.http_api.admin import AdminHandler
from sharedlogkv_replica.http_api.routes import DataHandler
from tests.support.certificates import issue
from tests.support.eventually import eventually
from tests.support.replica import etcd
from tests.support.replica.access import Issuer, bearer, build_policy, build_user, token_of
from tests.support.replica.http import Client, Service, serving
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
        ("data", "PUT POST DELETE", "/v1/plan-locks/{id}", WRITERS | {"blog-admin"}, 501),
        ("data", "GET HEAD", "/v1/openapi.yaml", READERS | {"blog-admin"}, 200),
        ("data", "GET HEAD", "/v1/keys", READERS | {"blog-admin"}, 200),
        ("data", "GET", "/v1/past", READERS, 200),
        ("data", "GET", "/v1/changes", READERS, 200),
        ("data", "GET", "/v1/backup", {"all-keys", "admin"}, 200),
        ("data", "GET", "/v1/backup/keys", {"all-keys", "admin"}, 200),
        ("data", "GET", "/v1/backup/leases", {"all-keys", "admin"}, 200),
        ("data", "POST", "/v1/restores/{id}/begin", {"admin"}, 501),
        ("data", "POST", "/v1/restores/{id}/load", {"admin"}, 501),
        ("data", "POST", "/v1/restores/{id}/finish", {"admin"}, 501),
        ("data", "GET HEAD", "/v1/whoami", READERS | {"blog-admin", "monitor"}, 200),
        ("data", "GET HEAD", "/v1/status", {"monitor", "admin"}, 200),
        ("data", "GET HEAD", "/", EVERYONE, 307),
        ("data", "GET HEAD", "/ui", EVERYONE, 308),
        ("data", "GET HEAD", "/ui/{id}", EVERYONE, 200),
        ("admin", "GET HEAD", "/livez", EVERYONE, 200),
        ("admin", "GET HEAD", "/readyz", EVERYONE, 200),
        ("admin", "GET HEAD", "/metrics", {"monitor", "admin"}, 200),
        ("admin", "GET HEAD", "/status", {"monitor", "admin"}, 200),
        ("admin", "POST", "/leader/transfer", {"admin"}, 409),  # the command runs, but there is no leader
        ("admin", "POST", "/take-over", {"admin"}, 409),
        ("admin", "POST", "/revisions/lost", {"admin"}, 400),  # it needs a revision
        ("admin", "POST", "/connections/move", {"admin"}, 400),  # it needs a share
        ("admin", "POST", "/loss/accept", {"admin"}, 202),
        ("admin", "POST", "/writes/stop", {"admin"}, 400),  # `check` adds a parameter, so that writes go on
        ("admin", "POST", "/writes/resume", {"admin"}, 400),
        ("admin", "GET", "/move/content", {"admin"}, 200),
        ("admin", "GET", "/move/page", {"admin"}, 409),  # the writes are not stopped
        ("admin", "POST", "/move/page", {"admin"}, 400),  # it needs a page
        ("admin", "POST", "/move/leave", {"admin"}, 400),  # it needs a topic
        ("admin", "POST", "/move/open", {"admin"}, 400),  # it needs a content
    )
    for method in methods.split()
}
"""The roles that may use each endpoint, and the status that they get."""

OWNERS = WRITERS | {"blog-admin"}  # of leases
LEASE = object()  # stands for the id of the role's lease
LEADER = {"key": b"shop/former-leader", "rev": 0}
EXPECTED_CALLS = {
    "LeaseGrant": (OWNERS, {"ID": LEASE, "TTL": 600}),
    "LeaseKeepAlive": (OWNERS, {"ID": LEASE}),
    "LeaseTimeToLive": (OWNERS | READERS, {"ID": LEASE}),
    "LeaseLeases": (OWNERS, {}),
    "Range": (READERS, {"key": KEY.encode()}),
    "Put": (WRITERS, {"key": b"shop/b", "lease": LEASE}),
    "DeleteRange": (WRITERS, {"key": b"shop/b", "range_end": b"shop/c"}),
    "Txn": (READERS & WRITERS, {"compare": [{"key": KEY.encode()}], "failure": [etcd.put(b"shop/b")]}),
    "Watch": (READERS, {"create_request": {"key": b"shop/", "range_end": b"shop0"}}),
    "Lock": (READERS & WRITERS, {"name": b"shop/lock", "lease": LEASE}),
    "Unlock": (WRITERS, {"key": b"shop/lock/0"}),
    "Campaign": (READERS & WRITERS, {"name": b"shop/election", "lease": LEASE}),
    "Resign": (READERS & WRITERS, {"leader": LEADER}),
    "Proclaim": (READERS & WRITERS, {"leader": LEADER | {"lease": LEASE}}),
    "Leader": (READERS, {"name": b"shop"}),
    "Observe": (READERS, {"name": b"shop"}),
    "LeaseRevoke": (OWNERS, {"ID": LEASE}),
    "RangeStream": (READERS, {"key": KEY.encode()}),
    "RaiseRevision": ({"all-keys", "admin"}, {"revision": 1}),
    "Compact": ({"all-keys", "admin"}, {"revision": LEASE}),  # any rising number
    "Defragment": ({"all-keys", "admin"}, {}),
    "Hash": ({"all-keys", "admin"}, {}),
    "HashKV": ({"all-keys", "admin"}, {}),
    "Status": (EVERYONE - {STRANGER}, {}),
    "Alarm": (EVERYONE - {STRANGER}, {}),
    "MemberList": (EVERYONE, {}),
    "AuthStatus": (EVERYONE, {}),
    "Authenticate": (EVERYONE, {"password": token_of("no-rules")}),
    "UserAdd": ({"admin"}, {"name": "tenant", "password": "first"}),
    "UserChangePassword": ({"admin"}, {"name": "tenant", "password": "second"}),
    "RoleAdd": ({"admin"}, {"name": "tenant"}),
    "RoleGrantPermission": ({"admin"}, {"name": "tenant", "perm": {"key": b"a"}}),
    "UserGrantRole": ({"admin"}, {"user": "tenant", "role": "tenant"}),
    "UserGet": ({"admin"}, {"name": "tenant"}),
    "UserList": ({"admin"}, {}),
    "RoleGet": ({"admin"}, {"role": "tenant"}),
    "RoleList": ({"admin"}, {}),
    "UserRevokeRole": ({"admin"}, {"name": "tenant", "role": "tenant"}),
    "RoleRevokePermission": ({"admin"}, {"role": "tenant", "key": b"a"}),
    "RoleDelete": ({"admin"}, {"role": "tenant"}),
    "UserDelete": ({"admin"}, {"name": "tenant"}),
    "AuthDisable": ({"admin"}, {}),
    "AuthEnable": ({"admin"}, {}),
    "Health/Check": (EVERYONE, {}),
    "Health/Watch": (EVERYONE, {}),
}
"""The roles that may use each method of etcd's API, and its request. Each role makes the calls in this order."""

NO_CREDENTIALS = 3, "etcdserver: user name is empty"
INVALID_TOKEN = 16, "etcdserver: invalid auth token"
PERMISSION_DENIED = 7, "etcdserver: permission denied"
CLOSED_STORE_ERRORS = {
    "AuthDisable": (3, "etcdserver: spec.access, or the access file, closes this store; AuthDisable can't open it")
}
OPEN_STORE_ERRORS = {
    "Authenticate": (9, "etcdserver: authentication is not enabled"),
    "AuthEnable": (9, "etcdserver: root user does not exist"),
}
"""The errors of the calls that are allowed, but do not fit the store."""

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


async def check(
    service: Service, endpoint: tuple[str, str, str], role: str, kind: str, status: int, client: Client | None = None
) -> Client | None:
    """Send a request and check its result. Repeat it if the connection stays open, so that it meets the caches.

    TLS handshakes would take most of the time. So an open TLS connection is returned, to be the next `client`.
    """
    port, method, path = endpoint
    if service.replica.store.get(KEY.encode()) is None:
        await service.put(KEY, b"stored-value")
    end = service.broker.end
    headers = {"authorization": AUTHORIZATIONS[kind](role)} if kind in AUTHORIZATIONS else {}
    if client is None:
        certificate = issue(service.tls.ca, role) if kind == "certificate" and service.tls else None
        client = await service.connect(port=service.admin.port if port == "admin" else None, certificate=certificate)
    query = {
        ("POST", "/v1/leases"): "?ttl=60",
        ("GET", "/v1/past"): "?prefix=shop/&at=1",
        ("GET", "/v1/changes"): "?key=shop/a",
        ("POST", "/writes/stop"): "?unknown=1",
        ("POST", "/writes/resume"): "?unknown=1",
    }.get((method, path), "")
    target = path.format(key=KEY, id="index.html" if path.startswith("/ui/") else "694d2f0c8a1b3e57") + query
    for _ in range(2):
        body = b"stored-value" if method == "PUT" else None
        reply = await client.ask(method, target, body=body, **headers)
        assert reply.status == status, (endpoint, role, reply)
        assert ("www-authenticate" in dict(reply.headers)) == (status == 401)
        assert b"stored-value" not in reply.body or role in READERS or kind == "none"
        if has_ended := reply.header("connection") == "close" or reply.header("transfer-encoding"):
            break
    # The server closes idle connections of the admin port, and connections without credentials, after some seconds.
    if has_ended or not service.tls or port == "admin" or role == STRANGER:
        await client.close()
        client = None
    assert (service.broker.end > end) == (status == 204), (endpoint, role)
    await eventually(lambda: service.replica.position == service.broker.end)
    return client


def list_methods(service: Service, protocol: str) -> list[str]:
    """Return the names of all methods of a protocol of the etcd port, without those that always refuse."""
    served = {path.decode() for path in service.etcd.api.methods} - {each.path for each in list_unsupported_methods()}
    assert served == {etcd.METHODS[name].path for name in EXPECTED_CALLS}
    return [name for name in EXPECTED_CALLS if protocol == "grpc" or etcd.METHODS[name].gateway_path]


def fill_in(value, lease: int):
    if isinstance(value, dict):
        return {name: fill_in(each, lease) for name, each in value.items()}
    return lease if value is LEASE else value


async def check_call(service: Service, client, method: str, lease: int, refusal: tuple[int, str] | None) -> None:
    """Make a call, and check that it succeeds, or that it is refused without an effect."""
    end, answer = service.broker.end, client.call(method, **fill_in(EXPECTED_CALLS[method][1], lease))
    try:
        response = await answer
    except StatusError as error:
        outcome = error.code, error.message
    else:
        reason = getattr(response, "cancel_reason", "")
        outcome = None if not reason else PERMISSION_DENIED if reason.endswith(PERMISSION_DENIED[1]) else reason
    assert outcome == refusal, (method, client.metadata)
    assert refusal is None or service.broker.end == end, method


@pytest.mark.parametrize("protocol", etcd.CLIENTS)
@pytest.mark.parametrize(
    ("kind", "tls"), [("token", False), ("bearer", True), ("service-account", False), ("certificate", True)]
)
async def test_each_method_of_etcd_serves_exactly_its_roles(protocol, kind, tls, tmp_path: Path) -> None:
    async with etcd.serving_etcd(
        policy=POLICY, etcd_user_management=True, tls=TlsPort(tmp_path) if tls else None
    ) as service:
        await service.ask("PUT", f"/v1/kv/{KEY}", body=b"stored-value", authorization=bearer("admin"))
        for lease, role in enumerate(sorted(EVERYONE), start=1):
            metadata = {"authorization": AUTHORIZATIONS[kind](role)} if kind in AUTHORIZATIONS else {}
            if kind == "token":  # as etcd's own clients send the result of `Authenticate`
                metadata = {"token" if protocol == "grpc" else "authorization": token_of(role)}
            certificate = issue(service.tls.ca, role) if kind == "certificate" else None
            client = await etcd.connect(service, protocol, metadata=metadata, certificate=certificate)
            refusal = INVALID_TOKEN if role == STRANGER and kind in ("token", "bearer") else PERMISSION_DENIED
            for method in list_methods(service, protocol):
                error = CLOSED_STORE_ERRORS.get(method) if role in EXPECTED_CALLS[method][0] else refusal
                await check_call(service, client, method, lease, error)


@pytest.mark.parametrize("protocol", etcd.CLIENTS)
@pytest.mark.parametrize("mode", ["authenticated", "open", "no file"])
async def test_the_mode_decides_which_method_of_etcd_needs_no_credentials(protocol: str, mode: str) -> None:
    policy = None if mode == "no file" else build_policy(*USERS, open=mode == "open")
    async with etcd.serving_etcd(policy=policy, etcd_user_management=True) as service:
        await service.ask("PUT", f"/v1/kv/{KEY}", body=b"stored-value", authorization=bearer("admin"))
        client = await etcd.connect(service, protocol)
        for method in list_methods(service, protocol):
            if mode == "authenticated":
                refusal = None if STRANGER in EXPECTED_CALLS[method][0] else NO_CREDENTIALS
            else:
                refusal = OPEN_STORE_ERRORS.get(method)
            await check_call(service, client, method, 1, refusal)


@pytest.mark.parametrize(("kind", "tls"), [*itertools.product(AUTHORIZATIONS, (False, True)), ("certificate", True)])
async def test_each_endpoint_serves_exactly_its_roles(kind: str, tls: bool, tmp_path: Path) -> None:
    async with serving(policy=POLICY, tls=TlsPort(tmp_path) if tls else None) as service:
        clients: dict[tuple[str, str], Client | None] = {}  # by port and role
        for endpoint, role in itertools.product(list_endpoints(service), sorted(EVERYONE)):
            roles, status = EXPECTED[endpoint]
            acts_as = STRANGER if (endpoint[0], kind) == ("admin", "certificate") else role  # this port asks for none
            refusal = 401 if acts_as == STRANGER else 403
            expected, client = status if acts_as in roles else refusal, clients.get((endpoint[0], role))
            clients[endpoint[0], role] = await check(service, endpoint, role, kind, expected, client)


@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.parametrize("mode", ["authenticated", "open", "no file"])
async def test_the_mode_decides_what_needs_no_credentials(mode: str, tls: bool, tmp_path: Path) -> None:
    policy = None if mode == "no file" else build_policy(*USERS, open=mode == "open")
    open_ports = {"authenticated": (), "open": ("data",), "no file": ("data", "admin")}[mode]
    async with serving(policy=policy, tls=TlsPort(tmp_path) if tls else None) as service:
        for endpoint in list_endpoints(service):
            roles, status = EXPECTED[endpoint]
            acts_as = {"all-keys", "monitor"} if endpoint[0] in open_ports else {STRANGER}
            if endpoint[2].startswith("/v1/restores/") and "data" in open_ports:
                acts_as = {"admin"}
            refusal = 403 if mode == "no file" else 401
            await check(service, endpoint, STRANGER, "none", status if roles & acts_as else refusal)


async def test_the_header_takes_precedence_over_the_certificate(tmp_path: Path) -> None:
    tls = TlsPort(tmp_path)
    async with serving(policy=POLICY, tls=tls) as service:
        client = await service.connect(certificate=issue(tls.ca, "admin"))
        assert (await client.ask("GET", "/v1/kv")).status == 200
        assert (await client.ask("GET", "/v1/kv", authorization=bearer("writer"))).status == 403
        assert (await client.ask("GET", "/v1/kv", authorization=bearer(STRANGER))).status == 401


async def test_a_certificate_expires_on_an_open_connection(tmp_path: Path, replace_clocks) -> None:
    tls = TlsPort(tmp_path)
    certificate = issue(tls.ca, "reader")
    async with serving(policy=POLICY, tls=tls) as service:
        await service.put(KEY, b"1")
        client = await service.connect(certificate=certificate)
        for _ in range(2):
            await client.ask("GET", f"/v1/kv/{KEY}")
        assert service.counters.fast_gets == 1
        replace_clocks(unix_seconds=lambda: certificate.expires_at)
        service.server.state.clock.tick()
        assert (await client.ask("GET", f"/v1/kv/{KEY}")).status == 401
