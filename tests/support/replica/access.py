"""Access files, guards and service-account tokens for tests."""

import hashlib
import json
import time
from pathlib import Path
from typing import Any, Final

import jwt
from cryptography.hazmat.primitives.asymmetric import ec

from sharedlogkv_replica.core.access.access_policy import OPEN_POLICY, AccessPolicy, parse_access_policy
from sharedlogkv_replica.service.audit import AuditLog
from sharedlogkv_replica.service.clock import CoarseClock
from sharedlogkv_replica.service.guard import Guard
from tests.support.certificates import PrivateKey
from tests.support.credentials import Credentials


def token_of(name: str) -> str:
    """Return the token that `build_user` gives to a user."""
    return f"s3cret-of-{name}"


def bearer(name: str) -> str:
    """Return the value of `Authorization` with the token of a user."""
    return f"Bearer {token_of(name)}"


def build_user(name: str, *actions: str, prefix: str = "", **fields: object) -> dict[str, Any]:
    """Return a user with one rule. It has a token, the common name `name` and the service account `apps/<name>`."""
    return {
        "name": name,
        "tokenHashes": [hashlib.sha256(token_of(name).encode()).hexdigest()],
        "commonNames": [name],
        "serviceAccounts": [f"apps/{name}"],
        "rules": [{"prefix": prefix, "actions": actions}],
        **fields,
    }


def build_policy(*users: dict[str, Any], **fields: object) -> AccessPolicy:
    """Return the policy of an access file with these users and further fields."""
    return parse_access_policy(json.dumps({"users": users, **fields}).encode())


ADMIN: Final = Credentials(token=token_of("admin"))
OPEN_WITH_ADMIN: Final = build_policy(build_user("admin", "admin"), open=True)


def write_open_access_file(path: Path) -> Path:
    """Write an access file that leaves the data port open, and lets `ADMIN` use the admin port."""
    path.write_text(json.dumps({"open": True, "users": [build_user("admin", "admin")]}))
    return path


def open_guard(clock: CoarseClock | None = None) -> Guard:
    """Return the guard of a replica without an access file."""
    return Guard(OPEN_POLICY, clock=clock or CoarseClock(), audit=AuditLog())


class Issuer:
    """Signs service-account tokens, as an API server does.

    Attributes:
        document: the value of `serviceAccountIssuer` in an access file.
    """

    URL: Final = "https://kubernetes.default.svc"

    def __init__(self, key: PrivateKey | None = None, algorithm: str = "ES256") -> None:
        self._key = key or ec.generate_private_key(ec.SECP256R1())
        self._algorithm = algorithm
        public = jwt.get_algorithm_by_name(algorithm).to_jwk(self._key.public_key(), as_dict=True)
        self.document = {"issuer": self.URL, "keys": [{**public, "kid": "k1", "alg": algorithm, "use": "sig"}]}

    def claims(self, name: str, **changes: object) -> dict[str, object]:
        """Return the claims of `apps/<name>`, valid for an hour. A change to None removes a claim."""
        subject = f"system:serviceaccount:apps:{name}"
        claims = {"iss": self.URL, "aud": ["sharedlogkv"], "sub": subject, "exp": int(time.time()) + 3600, **changes}
        return {claim: value for claim, value in claims.items() if value is not None}

    def bearer(self, name: str, **changes: object) -> str:
        """Return the value of `Authorization` with a token that has these `claims`."""
        return "Bearer " + jwt.encode(self.claims(name, **changes), self._key, self._algorithm, {"kid": "k1"})
