"""The JSON gateway answers as etcd's does, but for the differences that `gateway_requests.py` lists."""

import contextlib
import http.client
import json
from typing import NamedTuple

import pytest

from tests.etcd.differential.comparison import align_revisions
from tests.etcd.differential.connection import TIMEOUT_SECONDS, Connection
from tests.etcd.differential.gateway_requests import (
    GET_A,
    ONLY_WE_ACCEPT,
    ONLY_WE_REFUSE,
    RANGE,
    REQUESTS,
    TOKEN_HEADERS,
    Request,
)
from tests.etcd.support.cluster import Server, chosen_server, running_cluster

INVALID_ARGUMENT = 3
_OWN_FIELDS = ("cluster_id", "member_id", "raft_term")


class Answer(NamedTuple):
    """The status, and the JSON objects of the body. Outside of the gateway's paths, only the status counts."""

    status: int
    documents: list


def ask(cluster, request):
    connection = http.client.HTTPConnection("127.0.0.1", cluster.members[0].port, timeout=TIMEOUT_SECONDS)
    with contextlib.closing(connection):
        body = request.body.encode() if isinstance(request.body, str) else request.body
        connection.request(request.method, request.path, body, dict(request.headers))
        response = connection.getresponse()
        if response.getheader("Content-Type") != "application/json" or not request.path.startswith(
            ("/v3/", "/v3beta/")
        ):
            return Answer(response.status, [])
        is_endless = request.lines is not None and response.status == 200
        lines = [response.readline() for _ in range(request.lines)] if is_endless else response.read().splitlines()
        return Answer(response.status, [json.loads(line, object_hook=normalize) for line in lines if line])


def normalize(fields):
    """Return an object without the ids of the server, the members for older clients, and the parser's own words."""
    if "code" in fields:
        is_etcds_text = fields["code"] != INVALID_ARGUMENT or fields["message"].startswith("etcdserver:")
        return {"code": fields["code"], "message": fields["message"] if is_etcds_text else ""}
    if "grantedTTL" in fields:
        del fields["TTL"]
    return {name: value for name, value in fields.items() if name not in _OWN_FIELDS}


def compare(requests, ask_both):
    """Fail with all requests whose answers differ in another way than listed."""
    differences = []
    for request in requests:
        expected, answer = ask_both(request)
        if chosen_server() is Server.REPLICA and request in ONLY_WE_ACCEPT:
            is_right = expected.status in (400, 401) and answer.status == 200
        elif chosen_server() is Server.REPLICA and request in ONLY_WE_REFUSE:
            is_right = (expected.status, answer.status) == (200, 400)
        else:
            is_right = answer == expected
        if not is_right:
            differences.append(f"{request!s:.200}\n    etcd: {expected!s:.200}\n    ours: {answer!s:.200}")
    assert not differences, "\n".join(differences)


@contextlib.contextmanager
def running_pair(folder, **options):
    with (
        running_cluster(folder / "etcd", Server.ETCD, **options) as etcd,
        running_cluster(folder / "subject", **options) as subject,
    ):
        yield etcd, subject


@pytest.fixture(scope="module")
def clusters(tmp_path_factory):
    """A new etcd and the server under test, with the data of `gateway_requests.py`."""
    with running_pair(tmp_path_factory.mktemp("gateway")) as pair, contextlib.ExitStack() as stack:
        align_revisions(*(stack.enter_context(contextlib.closing(Connection(each.url))) for each in pair))
        for cluster in pair:
            assert ask(cluster, Request("/v3/lease/grant", '{"ID":7,"TTL":3600}')).status == 200
            for key in ("YQ==", "Yg==", "+/8="):
                assert ask(cluster, Request("/v3/kv/put", f'{{"key":"{key}","value":"MQ=="}}')).status == 200
        yield pair


@pytest.mark.parametrize("subject", REQUESTS)
def test_requests_get_the_answers_of_etcd(clusters, subject):
    compare(REQUESTS[subject], lambda request: [ask(cluster, request) for cluster in clusters])


@pytest.mark.slow
def test_a_token_works_in_the_same_headers(tmp_path):
    password = "p" * 32
    login = Request("/v3/auth/authenticate", json.dumps({"name": "root", "password": password}))
    with running_pair(tmp_path, users={"root": password}) as pair:
        tokens = {cluster.url: ask(cluster, login).documents[0]["token"] for cluster in pair}

        def ask_with_token(cluster, request):
            headers = {name: value.replace("TOKEN", tokens[cluster.url]) for name, value in request.headers.items()}
            return ask(cluster, request._replace(headers=headers))

        requests = [Request(RANGE, GET_A, headers) for headers in TOKEN_HEADERS]
        compare(requests, lambda request: [ask_with_token(cluster, request) for cluster in pair])
