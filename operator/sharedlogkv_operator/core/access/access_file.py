"""Builds access.json, the file from which the replicas learn the users and their rights.

An unusable credential is left out and reported. It never blocks the file, because the same change may revoke another
credential.
"""

import hashlib
import re
from collections import defaultdict
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Final, NamedTuple

import msgspec

from sharedlogkv.inputs.saved import to_utf8
from sharedlogkv_operator.core.certificates import check_certificates
from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject
from sharedlogkv_operator.core.model.resource import AccessMode, AccessSpec, Resource, User

TOKEN: Final = re.compile(rb"[A-Za-z0-9._~+/=-]{32,512}")
"""The characters of RFC 6750, section 2.1. Tokens are hashed without a salt, so a short token could be guessed."""

BUILT_IN_ACTIONS: Final = {"admin": "admin", "operator": "admin", "monitor": "monitor"}
"""The users that every store has, and the action that each may take on all keys. The CRD reserves their names."""

CREDENTIAL_NOUNS: Final = {"tokenHashes": "token", "commonNames": "common name", "serviceAccounts": "service account"}
"""The fields of a user that list credentials, and their names in messages."""

MAX_LIMIT: Final = (1 << 53) - 1
"""Replicas refuse a file with a larger number. The CRD accepts sizes such as `9000Ti`, so they are lowered to this."""

Entries = Mapping[str, bytes]
"""The decoded data of a Secret. It is empty if the Secret is missing."""


class Issuer(ApiStruct, frozen=True):
    """The issuer of the cluster's service-account tokens, and its public keys (RFC 7517)."""

    issuer: str
    keys: tuple[JsonObject, ...]


class AccessFile(NamedTuple):
    """The content of access.json, and a message for each credential that it lacks."""

    content: bytes
    problems: list[str]


class _Login(ApiStruct, frozen=True):
    name: str
    token_hashes: tuple[str, ...] = ()


class Logins(ApiStruct, frozen=True):
    """The tokens that a stored access.json admits."""

    open: bool = False
    users: tuple[_Login, ...] = ()

    def list_hashes(self, user: str) -> tuple[str, ...]:
        """Return the hashes of a user's tokens."""
        return next((login.token_hashes for login in self.users if login.name == user), ())

    def accepts(self, user: str, token: bytes) -> bool:
        """Return True if the token belongs to the user."""
        return _hash(token) in self.list_hashes(user)


def parse_logins(content: bytes) -> Logins | None:
    """Return the logins in an access.json, or None if it is damaged."""
    try:
        return msgspec.json.decode(content, type=Logins)
    except (msgspec.DecodeError, UnicodeDecodeError):
        return None


def parse_token(entry: bytes | None) -> bytes | None:
    """Return the token without a byte order mark and surrounding white space, or None if it is missing or unusable."""
    token = to_utf8(entry or b"").strip()
    return token if TOKEN.fullmatch(token) else None


def parse_issuer(content: bytes) -> Issuer | None:
    """Return the issuer in an access.json, or None if it has none or is damaged."""
    try:
        return msgspec.convert(msgspec.json.decode(content, type=dict).get("serviceAccountIssuer"), Issuer)
    except (msgspec.DecodeError, UnicodeDecodeError):
        return None


def build_access_file(
    resource: Resource,
    *,
    built_in_tokens: Mapping[str, bytes | None],
    secrets: Mapping[str, Entries],
    issuer: Issuer | None,
    generated_tokens: Mapping[str, bytes] = MappingProxyType({}),
) -> AccessFile:
    """Return the store's access.json.

    Args:
        resource: the store.
        built_in_tokens: the token of each built-in user; None if the user has no token.
        secrets: the Secrets that the spec refers to, by name.
        issuer: None if the issuer is unknown.
        generated_tokens: the token in the Secret of each user with `secretName`, by the user's name.
    """
    access, problems = resource.spec.access, list[str]()
    credentials = {name: {"tokenHashes": {_hash(token)}} for name, token in built_in_tokens.items() if token}
    users: dict[str, JsonObject] = {
        name: {"rules": [{"prefix": "", "actions": [BUILT_IN_ACTIONS[name]]}]} for name in credentials
    }
    client_ca = resource.spec.tls.client_ca_secret_ref
    ca_problem = client_ca and find_entry_problem(secrets, client_ca.name, client_ca.key, check_certificates)
    has_client_ca = client_ca is not None and not ca_problem
    if ca_problem:
        problems.append(ca_problem)
    if access.has_service_accounts and issuer is None:
        problems.append(
            "the keys of the cluster's service accounts can't be read; see the operator's log, and check that the "
            "operator has the ClusterRole system:service-account-issuer-discovery"
        )
    for user in access.users:
        accounts = {f"{one.namespace or resource.identity.namespace}/{one.name}" for one in user.service_accounts}
        limits = {} if user.limits is None else {"limits": _cap_numbers(user.limits)}
        users[user.name] = {"rules": user.rules, **limits}
        credentials[user.name] = {
            "tokenHashes": _collect_token_hashes(user, secrets, generated_tokens.get(user.name), problems),
            # The kubelet keeps the files of a deleted Secret, so the replicas would still trust its CA.
            "commonNames": set(user.common_names if has_client_ca else ()),
            "serviceAccounts": accounts if issuer else set(),
        }
    _remove_shared(credentials, problems)
    document = {
        "open": access.mode is AccessMode.OPEN,
        "users": [{"name": name, **user, **credentials[name]} for name, user in users.items()],
        "limits": _cap_numbers(access.limits),
        **_build_prefix_members(access),
        # Removing the common names is not enough, because the users from etcd's API are not in this file.
        **({"clientCertificates": False} if ca_problem and resource.spec.etcd.user_management else {}),
        "corsOrigins": access.cors_origins,
        **({"serviceAccountIssuer": issuer} if issuer and access.has_service_accounts else {}),
    }
    return AccessFile(msgspec.json.encode(document, order="sorted"), problems)


def find_entry_problem(
    secrets: Mapping[str, Entries], name: str, entry: str, check: Callable[[bytes], object]
) -> str | None:
    """Return why an entry of a Secret can't be used, or None if `check` accepts it."""
    if entry not in secrets[name]:
        return f"the Secret {name} is missing or has no entry {entry}"
    try:
        check(secrets[name][entry])
    except ValueError as error:
        return f"the entry {entry} of the Secret {name} {error}"
    return None


def _build_prefix_members(access: AccessSpec) -> JsonObject:
    """Return the members about prefixes. Unused members are left out, because earlier replicas would warn of them."""
    quotas = [_cap_numbers(quota.to_json()) for quota in access.quotas]
    starts = [_cap_numbers(start.to_json()) for start in access.history_starts]
    members = {"quotas": quotas, "historyStarts": starts, "defaultQuotaBytes": access.default_quota_bytes}
    return _cap_numbers({name: value for name, value in members.items() if value})


def _cap_numbers(members: JsonObject) -> JsonObject:
    return {name: min(value, MAX_LIMIT) if isinstance(value, int) else value for name, value in members.items()}


def _collect_token_hashes(
    user: User, secrets: Mapping[str, Entries], generated: bytes | None, problems: list[str]
) -> set[str]:
    hashes = {*user.token_hashes, *([_hash(generated)] if generated else [])}
    for source in user.token_secret_refs:
        entry = secrets[source.name].get(source.key)
        if token := parse_token(entry):
            hashes.add(_hash(token))
        elif entry is None:
            problems.append(f"user {user.name}: the Secret {source.name} is missing or has no entry {source.key}")
        else:
            problems.append(
                f"user {user.name}: the entry {source.key} of the Secret {source.name} must have 32 to 512 letters, "
                "digits or characters of ._~+/=- (try `openssl rand -hex 32`)"
            )
    return hashes


def _remove_shared(credentials: Mapping[str, Mapping[str, set[str]]], problems: list[str]) -> None:
    """Remove each credential that several users share, because it is ambiguous. A built-in user keeps its token."""
    holders = defaultdict[tuple[str, str], list[str]](list)
    for name, fields in credentials.items():
        for field, values in fields.items():
            for value in sorted(values):
                holders[field, value].append(name)
    for (field, value), names in holders.items():
        if len(names) > 1:
            problems.append(f"the users {' and '.join(names)} share a {CREDENTIAL_NOUNS[field]}: give each its own")
            for name in names[1:] if names[0] in BUILT_IN_ACTIONS else names:
                credentials[name][field].remove(value)


def _hash(token: bytes) -> str:
    return hashlib.sha256(token).hexdigest()
