"""`"clientCertificates": false`, by which the operator withdraws a CA whose file the kubelet keeps."""

import pytest

from tests.support.certificates import issue
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.accounts import add_tenant
from tests.support.replica.etcd import connect, refused, serving_etcd
from tests.support.replica.tls_port import TlsPort

ADMIN = build_user("admin", "admin")


@pytest.mark.asyncio
async def test_the_certificate_of_a_user_from_the_api_is_refused_until_the_ca_is_back(tmp_path):
    tls = TlsPort(tmp_path)
    async with serving_etcd(etcd_user_management=True, tls=tls, policy=build_policy(ADMIN)) as store:
        admin = await connect(store, metadata={"authorization": token_of("admin")})
        await add_tenant(admin, "shop", options={"no_password": True})
        shop = await connect(store, certificate=issue(tls.ca, "shop"))
        await shop.call("Put", key=b"shop/a")

        store.set_policy(build_policy(ADMIN, clientCertificates=False))
        assert await refused(shop.call("Put", key=b"shop/a")) == (16, "etcdserver: invalid auth token")
        await admin.call("Put", key=b"shop/a")

        store.set_policy(build_policy(ADMIN))
        await shop.call("Put", key=b"shop/a")
