"""openapi.yaml is valid, lists every problem, and agrees with every response."""

from collections.abc import Iterator
from importlib.resources import files
from typing import Any

import pytest
import schemathesis
import yaml
from hypothesis import HealthCheck, Phase, settings
from openapi_spec_validator import validate
from schemathesis.checks import CheckFunction
from schemathesis.config import SchemathesisConfig
from schemathesis.specs.openapi.checks import (
    content_type_conformance,
    negative_data_rejection,
    response_headers_conformance,
    response_schema_conformance,
    status_code_conformance,
    unsupported_method,
)

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.http_api.routes import DataHandler
from sharedlogkv_replica.http_server.problems import PROBLEMS, TYPE_PREFIX
from tests.support.replica.http import LOOPBACK, Service, serving_in_a_thread

DOCUMENT = files("sharedlogkv_replica").joinpath("openapi.yaml").read_text()
CHECKS: list[CheckFunction] = [
    content_type_conformance,
    negative_data_rejection,
    response_headers_conformance,
    response_schema_conformance,
    status_code_conformance,
    unsupported_method,
]

CONFIG = SchemathesisConfig.from_dict(
    {
        "checks": {
            "negative_data_rejection": {"expected-statuses": ["400", "404", "405", "410", "412", "413", "414", "501"]}
        }
    }
)


def load_without_waits() -> dict[str, Any]:
    """Return the document without streams and long polls. `WatchStream` checks each line of a watch against it."""
    document: dict[str, Any] = yaml.safe_load(DOCUMENT)
    del document["paths"]["/v1/watch"], document["paths"]["/v1/past"], document["paths"]["/v1/changes"]
    del document["paths"]["/v1/restores/{id}/begin"]  # it would close the store to the other requests
    for method in ("get", "head"):
        document["paths"]["/v1/kv/{key}"][method]["parameters"].remove({"$ref": "#/components/parameters/wait"})
    return document


schema = schemathesis.openapi.from_dict(load_without_waits(), config=CONFIG)


@pytest.fixture(scope="module", params=[WriteMode.LEADERLESS, WriteMode.LEADER], ids=lambda mode: str(mode.value))
def service(request: pytest.FixtureRequest) -> Iterator[Service]:
    with serving_in_a_thread(write_mode=request.param, read_timeout_seconds=0.1) as running:
        yield running


def test_the_document_is_valid() -> None:
    validate(yaml.safe_load(DOCUMENT))


def test_the_document_has_every_path_of_the_router(service: Service) -> None:
    handler = service.server.state.handler
    assert isinstance(handler, DataHandler)
    paths = {endpoint.path for endpoint in handler.router.endpoints} - {"/", "/ui", "/ui/{id}"}  # the console is no API
    assert set(yaml.safe_load(DOCUMENT)["paths"]) == paths


def test_the_document_lists_every_problem_and_no_other() -> None:
    listed = yaml.safe_load(DOCUMENT)["components"]["schemas"]["Problem"]["properties"]["type"]["enum"]
    assert sorted(listed) == sorted(TYPE_PREFIX + slug for slug in PROBLEMS)


@schema.parametrize()
@settings(
    max_examples=15,
    deadline=None,
    derandomize=True,
    phases=[Phase.explicit, Phase.generate],
    suppress_health_check=list(HealthCheck),
)
def test_every_answer_agrees_with_the_document(case: "schemathesis.Case[Any]", service: Service) -> None:
    response = case.call(base_url=f"http://{LOOPBACK}:{service.server.port}")
    case.validate_response(response, checks=CHECKS)
