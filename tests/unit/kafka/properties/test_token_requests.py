"""A `client.properties` makes the token request that it makes with its vendor's client."""

import base64
import json
import time
from collections.abc import Mapping
from urllib.parse import parse_qsl

import jwt
import pytest

from sharedlogkv.kafka import oauth
from sharedlogkv.kafka.access_token import AccessToken
from sharedlogkv.kafka.endpoint import Endpoint
from sharedlogkv.kafka.errors import ClientRefused, EndpointUnavailable
from tests.support.certificates import create_authority
from tests.support.client_properties import parse

START = (
    "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=https://a.example\n"
)
JAVA = 'sasl.jaas.config=OAuthBearerLoginModule required clientId=shop clientSecret="a+b/c=";\n'
LIBRDKAFKA = "sasl.oauthbearer.client.id=shop\nsasl.oauthbearer.client.secret=a+b/c=\n"
STRIMZI = 'sasl.jaas.config=OAuthBearerLoginModule required oauth.client.id=shop oauth.client.secret="a+b/c=" '
URLENCODE = "sasl.oauthbearer.header.urlencode="
UNCHANGED, ENCODED = "shop:a+b/c=", "shop:a%2Bb%2Fc%3D"


class Service:
    """Stands in for a token endpoint. `failures` are its errors by the credentials of a request."""

    def __init__(self) -> None:
        self.failures: dict[str, Exception] = {}
        self.response: dict[str, object] = {"access_token": "a"}
        self.credentials: list[str] = []
        self._choice = oauth.EncodingChoice()

    def post(self, body: str, headers: Mapping[str, str]) -> bytes:
        self.form, self.headers = dict(parse_qsl(body)), headers
        self.credentials.append(base64.b64decode(headers.get("Authorization", "").removeprefix("Basic ")).decode())
        if failure := self.failures.get(self.credentials[-1]):
            raise failure
        return json.dumps(self.response).encode()

    def request(self, text: str, **files: str) -> AccessToken:
        return oauth.request_token(parse(START + text, files).login.sasl.origin, str, 60, self._choice)


@pytest.fixture
def service(monkeypatch: pytest.MonkeyPatch) -> Service:
    service = Service()
    monkeypatch.setattr(Endpoint, "post", service.post)
    return service


@pytest.mark.parametrize(
    ("text", "credentials"),
    [
        (JAVA, UNCHANGED),
        (f"{JAVA}{URLENCODE}false", UNCHANGED),
        (f"{JAVA}{URLENCODE}TRUE", ENCODED),
        (LIBRDKAFKA, UNCHANGED),
        (f"{STRIMZI};", ENCODED),
    ],
)
def test_a_secret_is_encoded_as_by_its_vendor(service: Service, text: str, credentials: str) -> None:
    service.request(text)
    assert service.credentials == [credentials]


@pytest.mark.parametrize("failure", [ClientRefused(http_status=401), EndpointUnavailable(http_status=500)])
def test_an_endpoint_that_needs_an_encoded_secret_refuses_only_once(service: Service, failure: Exception) -> None:
    service.failures[UNCHANGED] = failure
    assert service.request(JAVA) == service.request(JAVA)
    assert service.credentials == [UNCHANGED, ENCODED, ENCODED]


def test_an_endpoint_that_hangs_up_gets_the_other_encoding_next_time(service: Service) -> None:
    service.failures[UNCHANGED] = EndpointUnavailable()
    with pytest.raises(EndpointUnavailable):
        service.request(JAVA)
    assert service.request(JAVA).text == "a"


def test_a_wrong_secret_without_special_characters_is_sent_once(service: Service) -> None:
    service.failures["shop:abc"] = ClientRefused(http_status=401)
    with pytest.raises(ClientRefused):
        service.request(JAVA.replace("a+b/c=", "abc") + "sasl.oauthbearer.scope=api://a b")
    assert service.credentials == ["shop:abc"]


@pytest.mark.parametrize(
    ("urlencode", "fields"), [("false", {"scope": "a b c", "audience": "d"}), ("true", {"scope": "a b%20c&audience=d"})]
)
def test_the_scope_is_encoded_like_the_secret(service: Service, urlencode: str, fields: dict[str, str]) -> None:
    service.request(f"{JAVA}{URLENCODE}{urlencode}\nsasl.oauthbearer.scope=a b%20c&audience=d")
    assert service.form == {"grant_type": "client_credentials", **fields}


def test_strimzis_options_shape_the_request_and_the_renewal(service: Service) -> None:
    options = 'oauth.audience="a&b" oauth.include.accept.header=false oauth.max.token.expiry.seconds="80";'
    assert service.request(STRIMZI + options).renewal_limit_seconds == 40
    assert (service.form["audience"], "Accept" in service.headers) == ("a&b", False)
    service.request(f"{STRIMZI};")
    assert ("audience" in service.form, service.headers["Accept"]) == (False, "application/json")


def test_an_assertion_has_a_thumbprint_and_a_beginning(service: Service) -> None:
    settings = ("private.key.file=key", "algorithm=ES256", "claim.nbf.seconds=7", "template.file=template")
    text = "".join(f"sasl.oauthbearer.assertion.{each}\n" for each in settings)
    template = '{"header": {"x5t": "print"}, "payload": {"iss": "shop", "sub": "shop"}}'
    service.request(text, key=create_authority().key_pem, template=template)
    signed = jwt.decode_complete(service.form["client_assertion"], options={"verify_signature": False})
    assert (signed["header"]["x5t"], signed["payload"]["iat"] - signed["payload"]["nbf"]) == ("print", 7)
    assert "client_id" not in service.form


@pytest.mark.parametrize(
    ("exp", "expires_in", "seconds"),
    [(4600, None, 3600), (4600, 90, 90), (1030, 90, 30), (500, 90, 90), (500, None, 60), ("soon", None, 60)],
)
def test_a_token_ends_at_the_earlier_of_its_plausible_ends(
    service: Service, monkeypatch: pytest.MonkeyPatch, exp: object, expires_in: int | None, seconds: int
) -> None:
    monkeypatch.setattr(time, "time", lambda: 1000)
    service.response = {"access_token": jwt.encode({"exp": exp}, None, "none"), "expires_in": expires_in}
    assert service.request(JAVA).lifetime_seconds == seconds
