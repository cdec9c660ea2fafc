"""Each client of the product verifies servers by the same rule, whatever Python's default flags are."""

import socket
import ssl
from contextlib import nullcontext
from pathlib import Path

import pytest
from kubernetes.aio.client import Configuration

from sharedlogkv.client.store import build_tls_context
from sharedlogkv.inputs.files import load_authorities, read_file
from sharedlogkv_operator.clients.kube_connection import create_api_client, create_watch_session
from sharedlogkv_operator.clients.replicas import _build_context
from sharedlogkv_replica.aio.tls_transport import create_context
from tests.support.broker_certificates import list_chain_cases, present


async def list_contexts(ca_file: Path) -> list[ssl.SSLContext]:
    load_authorities(of_peer := create_context(is_server=False), ca := read_file(ca_file))
    configuration = Configuration(ssl_ca_cert=str(ca_file))
    async with create_api_client(configuration) as api, create_watch_session(configuration) as watches:
        of_operator = api.rest_client.ssl_context, watches.connector._ssl, _build_context(ca.data.decode())
    return [build_tls_context(None, ca_file, None, None), of_peer, *of_operator]


@pytest.mark.asyncio
@pytest.mark.parametrize(
    "name", ["only the issuing CA", "no key identifiers", "a CA without key usage", "another issuing CA"]
)
async def test_all_clients_agree(tmp_path: Path, name: str) -> None:
    case, ca_file = list_chain_cases()[name], tmp_path / "ca.crt"
    ca_file.write_text(case.ca)
    with present(case.chain) as (port, _):
        for context in await list_contexts(ca_file):
            verdict = nullcontext() if case.is_accepted else pytest.raises(ssl.SSLCertVerificationError)
            with socket.create_connection(("127.0.0.1", port)) as plain, verdict:
                context.wrap_socket(plain, server_hostname=case.host).close()
