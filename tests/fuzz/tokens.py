"""Fuzz target: bearer tokens, Basic passwords, service-account tokens and revision tokens.

A fuzzer cannot guess a signature, and its mutations destroy base64. So each input is also encoded as the header of a
token, and signed as its claims.
"""

import base64
import contextlib
import json

import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from jwt.utils import base64url_encode

from sharedlogkv_replica.core.access.authentication import AUDIENCE, LEEWAY_SECONDS, authenticate
from sharedlogkv_replica.core.reads.token import parse_token
from sharedlogkv_replica.errors import AccessDenied, InvalidToken
from tests.support.replica.access import Issuer, bearer, build_policy, build_user, token_of

_NOW = 1000
_KEY = ec.generate_private_key(ec.SECP256R1())
_ISSUER = Issuer(_KEY)
_POLICY = build_policy(build_user("shop", "read"), serviceAccountIssuer=_ISSUER.document)
_CLAIMS = _ISSUER.claims("shop", exp=2000, nbf=900, iat=900)
_ENCODED_CLAIMS = base64url_encode(json.dumps(_CLAIMS).encode())
_WRONG_SIGNATURE = base64url_encode(b"s" * 64)
_SECRET = token_of("shop").encode()

SEEDS = [
    bearer("shop").encode(),
    b"Basic " + base64.b64encode(b"anyone:" + _SECRET),
    b"Bearer %b.%b." % (base64url_encode(b'{"alg":"none","kid":"k1"}'), _ENCODED_CLAIMS),
    b'{"alg":"ES256","kid":"k1","typ":"JWT","b64":true,"crit":["b64"]}',
    b'{"alg":"HS256","kid":["k1"]}',
    b"[" * 2000,
    json.dumps(_CLAIMS).encode(),
    b"31p46z8rQ1CUmOLGhmY2OQ:1042",
]


def check(data: bytes) -> None:
    if _is_accepted(data):
        assert data.endswith(_SECRET) or base64.b64decode(data.split()[1]).endswith(_SECRET)

    assert not _is_accepted(b"Bearer %b.%b.%b" % (base64url_encode(data), _ENCODED_CLAIMS, _WRONG_SIGNATURE))

    if _is_accepted(b"Bearer " + jwt.PyJWS().encode(data, _KEY, "ES256", {"kid": "k1"}).encode()):
        claims = json.loads(data)
        assert (claims["iss"], claims["sub"]) == (_CLAIMS["iss"], _CLAIMS["sub"])
        assert claims["aud"] == AUDIENCE or AUDIENCE in list(claims["aud"])
        assert claims["exp"] + LEEWAY_SECONDS > _NOW

    with contextlib.suppress(InvalidToken):
        token = parse_token(data.decode("latin-1"))
        assert (token.log_id.encode(), token.revision) == (data.split(b":")[0], int(data.split(b":")[1]))


def _is_accepted(authorization: bytes) -> bool:
    try:
        authenticate(_POLICY, authorization, now=_NOW)
    except AccessDenied:
        return False
    return True
