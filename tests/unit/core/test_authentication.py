"""From credentials to a caller."""

import base64
import math

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from sharedlogkv_replica.core.access.authentication import LEEWAY_SECONDS, ClientCertificate, Credentials, authenticate
from sharedlogkv_replica.errors import AccessDenied, DenialReason
from tests.support.replica.access import Issuer, bearer, build_policy, build_user, token_of

NOW = 1_000_000
ISSUER = Issuer()
POLICY = build_policy(build_user("other"), build_user("shop"), serviceAccountIssuer=ISSUER.document)
TOKEN = token_of("shop")


def basic(text: str) -> str:
    return "Basic " + base64.b64encode(text.encode()).decode()


def refusal(credentials: Credentials) -> DenialReason:
    with pytest.raises(AccessDenied) as raised:
        authenticate(POLICY, credentials, now=NOW)
    assert "s3cret" not in str(raised.value)
    return raised.value.reason


@pytest.mark.parametrize("value", [bearer("shop"), f"bEARER  {TOKEN}", basic(f":{TOKEN}"), basic(f"other:{TOKEN}")])
def test_a_token_identifies_its_user(value: str) -> None:
    assert authenticate(POLICY, value.encode(), now=NOW).caller.name == "shop"


INVALID = {
    "empty": "",
    "no token": "Bearer ",
    "no scheme": TOKEN,
    "other scheme": f"Digest {TOKEN}",
    "shortened": bearer("shop")[:-1],
    "the hash": "Bearer " + build_user("shop")["tokenHashes"][0],
    "two fields": f"{bearer('shop')}, {bearer('other')}",
    "not base64": f"Basic :{TOKEN}",
    "as the user name": basic(f"{TOKEN}:"),
    "too long": basic(f"{'u' * 4096}:{TOKEN}"),
    "other key": Issuer().bearer("shop"),
    "other issuer": ISSUER.bearer("shop", iss=Issuer.URL[:-1]),
    "other audience": ISSUER.bearer("shop", aud=[Issuer.URL]),
    "not valid yet": ISSUER.bearer("shop", nbf=NOW + LEEWAY_SECONDS + 1),
    "expiry as text": ISSUER.bearer("shop", exp="never"),
    "unsigned": "Bearer " + jwt.encode(ISSUER.claims("shop"), "", "none", {"kid": "k1"}),
    "symmetric": "Bearer " + jwt.encode(ISSUER.claims("shop"), "k" * 32, "HS256", {"kid": "k1"}),
    "deeply nested": f"Bearer {base64.urlsafe_b64encode(b'[' * 3000).decode()}.e30.e30",
    **{f"no {claim}": ISSUER.bearer("shop", **{claim: None}) for claim in ("iss", "aud", "exp", "sub")},
}


@pytest.mark.parametrize("case", INVALID)
def test_an_invalid_token_is_refused(case: str) -> None:
    assert refusal(INVALID[case].encode()) is DenialReason.INVALID_CREDENTIALS


def test_a_service_account_token_is_valid_until_shortly_after_its_expiry() -> None:
    issuer = Issuer(rsa.generate_private_key(65537, 2048), "RS256")
    policy = build_policy(build_user("shop"), serviceAccountIssuer=issuer.document)
    caller, expires_at = authenticate(policy, issuer.bearer("shop", exp=NOW, nbf=NOW + 1).encode(), now=NOW)
    assert (caller.name, expires_at) == ("shop", NOW + LEEWAY_SECONDS)


def test_expired_credentials_are_refused() -> None:
    assert refusal(ISSUER.bearer("shop", exp=NOW - LEEWAY_SECONDS).encode()) is DenialReason.EXPIRED_CREDENTIALS
    assert refusal(ISSUER.bearer("shop", exp=math.nan).encode()) is DenialReason.EXPIRED_CREDENTIALS
    assert refusal(ClientCertificate("shop", NOW)) is DenialReason.EXPIRED_CREDENTIALS


def test_a_name_counts_only_in_its_namespace_and_for_its_kind_of_credentials() -> None:
    for subject in ("shop", "system:serviceaccount:elsewhere:shop"):
        assert refusal(ISSUER.bearer("shop", sub=subject).encode()) is DenialReason.UNKNOWN_USER
    assert refusal(ClientCertificate("system:serviceaccount:apps:shop", math.inf)) is DenialReason.UNKNOWN_USER
