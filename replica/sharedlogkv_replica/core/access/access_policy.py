"""The access file as a value: users, credentials, rules, limits and quotas (docs/reference/replica.md)."""

import contextlib
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Annotated, Any, Final

import msgspec

from sharedlogkv.inputs.addresses import parse_origin
from sharedlogkv.inputs.saved import parse_text
from sharedlogkv.inputs.typed import parse_member
from sharedlogkv_replica.core.access.authorization import ANONYMOUS_REVISION, Action, Caller
from sharedlogkv_replica.core.json_members import has_repeated_member

if TYPE_CHECKING:
    from jwt import PyJWK

_ALGORITHMS: Final = frozenset({"RS256", "RS384", "RS512", "ES256", "ES384", "ES512"})

_Name = Annotated[str, msgspec.Meta(min_length=1)]
_Limit = Annotated[int, msgspec.Meta(ge=0, lt=1 << 53)]


class _Limits(msgspec.Struct, frozen=True, rename="camel"):
    """Limits of one caller at one replica, on both ports for clients together.

    Attributes:
        requests_per_second: Maximum rate of requests.
        connections: Maximum number of open connections.
        write_bytes_per_second: Maximum rate of written bytes.
        read_bytes_per_second: Rate of sent bytes above which lists, large values and events are delayed.
    """

    requests_per_second: _Limit | None = None
    connections: _Limit | None = None
    write_bytes_per_second: _Limit | None = None
    read_bytes_per_second: _Limit | None = None


class _Quota(msgspec.Struct, rename="camel"):
    """The size limit of a prefix.

    Attributes:
        prefix: The keys that count. Quotas may be nested, and a change applies at once.
        max_bytes: Limit of these keys and values, with 300 bytes for each key. A write that would grow the prefix
            beyond it gets `store-full`, also an admin's. Only a restore ignores it.
    """

    prefix: str
    max_bytes: Annotated[int, msgspec.Meta(ge=1, lt=1 << 53)]


class _HistoryStart(msgspec.Struct):
    prefix: str
    revision: _Limit


class _Rule(msgspec.Struct):
    prefix: str
    actions: tuple[str, ...]


class _User(msgspec.Struct, rename="camel"):
    """A user, with credentials and rights.

    Attributes:
        name: The name in the audit log and in the history.
        token_hashes: SHA-256 digests of the user's tokens, in hex. A credential that several users list belongs to the
            first of them.
        common_names: Common names of the user's client certificates.
        service_accounts: Service accounts whose tokens count as this user, as `NAMESPACE/NAME`.
        rules: Each has a `prefix`, and the `actions` that it allows there (docs/access.md#actions).
        limits: Replaces single fields of the file's `limits` for this user.
    """

    name: _Name
    token_hashes: tuple[Annotated[str, msgspec.Meta(pattern="^[0-9a-fA-F]{64}$")], ...] = ()
    common_names: tuple[_Name, ...] = ()
    service_accounts: tuple[Annotated[str, msgspec.Meta(pattern="^[^/:]+/[^/:]+$")], ...] = ()
    rules: tuple[_Rule, ...] = ()
    limits: _Limits = _Limits()


class _Issuer(msgspec.Struct):
    issuer: _Name
    keys: tuple[dict[str, Any], ...]


class _AccessFile(msgspec.Struct, rename="camel"):
    """The access file. An unknown member is ignored with a warning.

    Attributes:
        open: If true, the ports for clients ignore credentials. All clients are then one caller that may read and
            write.
        client_certificates: If false, all client certificates are refused.
        users: The users. Users from etcd's API are not listed here, and do not count on the admin port.
        limits: Limits of each caller at each replica, on both ports for clients together. 0 or missing means no limit.
            The admin port has a fixed limit of connections.
        quotas: Size limits of prefixes.
        default_quota_bytes: Quota of each other range that a role from etcd's API may write, unless it has all keys.
            It excludes inner quotas.
        history_starts: Each has a `prefix`, and the `revision` before which only readers of all keys see its past
            (docs/access.md#remove-a-tenant).
        cors_origins: Origins of the pages that may send requests from a browser.
        service_account_issuer: The `issuer` (`iss`) of service-account tokens, and its public RSA or ECDSA `keys` as
            JWKs. Tokens need an expiry, with 10 seconds allowed for clock differences. The replica does not ask the API
            server.
    """

    open: bool = False
    client_certificates: bool = True
    users: tuple[_User, ...] = ()
    limits: _Limits = _Limits()
    quotas: tuple[_Quota, ...] = ()
    default_quota_bytes: _Limit = 0
    history_starts: tuple[_HistoryStart, ...] = ()
    cors_origins: tuple[_Name, ...] = ()
    service_account_issuer: _Issuer | None = None


@dataclass(frozen=True, slots=True)
class CallerLimits:
    """Limits of one caller at one replica. 0 means no limit."""

    requests_per_second: int = 0
    connections: int = 0
    write_bytes_per_second: int = 0
    read_bytes_per_second: int = 0


NO_LIMITS: Final = CallerLimits()

_ADMIN_PORT_LIMITS: Final = CallerLimits(connections=32)
"""A user with all connections of the admin port would block the probes, and the kubelet would restart the replica."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AccessPolicy:
    """Access to one port. The defaults allow nothing.

    Each policy of a port has its own `Caller` objects. By them, a request that has waited notices a new policy.

    Attributes:
        anonymous: the caller of all requests if the port is open; None if requests need credentials.
        by_token_hash: callers by the SHA-256 digest of a token.
        by_common_name: callers by the common name of a client certificate.
        accepts_certificates: False if no client certificate counts, not even for a user from the accounts.
        by_subject: callers by the `sub` claim of a service-account token.
        issuer: the `iss` claim of service-account tokens.
        issuer_keys: the issuer's public keys, by key id.
        limits: limits by the name of a caller.
        default_limits: the file's own `limits`, for users that the file does not name.
        quotas: the most bytes that the keys with a prefix may use, by the prefix.
        default_quota_bytes: the quota of each range that a role from etcd's API may write. 0 means none.
        history_starts: the revision at which the history of a prefix starts for tenants, by the prefix.
        cors_origins: origins of the pages that may send requests from a browser.
        ignored: a message for each part of the file that has no effect.
    """

    anonymous: Caller | None = None
    by_token_hash: Mapping[bytes, Caller] = field(default_factory=dict, repr=False)
    by_common_name: Mapping[str, Caller] = field(default_factory=dict)
    accepts_certificates: bool = True
    by_subject: Mapping[str, Caller] = field(default_factory=dict)
    issuer: str = ""
    issuer_keys: Mapping[str | None, "PyJWK"] = field(default_factory=dict)
    limits: Mapping[str, CallerLimits] = field(default_factory=dict)
    default_limits: CallerLimits = NO_LIMITS
    quotas: Mapping[bytes, int] = field(default_factory=dict)
    default_quota_bytes: int = 0
    history_starts: Mapping[bytes, int] = field(default_factory=dict)
    cors_origins: frozenset[bytes] = frozenset()
    ignored: tuple[str, ...] = ()

    def has_user(self, name: str) -> bool:
        """Return whether `name` is the name or a common name of a user of the file, or the anonymous caller's."""
        return not name or name in self.limits or name in self.by_common_name

    def limits_of(self, name: str) -> CallerLimits:
        """Return the limits of a caller. A user from the accounts has the file's defaults."""
        return self.limits.get(name, self.default_limits)

    def for_admin_port(self) -> "AccessPolicy":
        """Return the policy of the admin port. It has the same users, fixed limits and no CORS, and is never open."""
        limits = dict.fromkeys(self.limits, _ADMIN_PORT_LIMITS)
        return replace(self, anonymous=None, limits=limits, default_limits=_ADMIN_PORT_LIMITS, cors_origins=frozenset())


_ANONYMOUS_RULES: Final = ((Action.READ, b""), (Action.WRITE, b""), (Action.MONITOR, b""))
ANONYMOUS: Final = Caller("", _ANONYMOUS_RULES, auth_revision=ANONYMOUS_REVISION)

OPEN_POLICY: Final = AccessPolicy(anonymous=ANONYMOUS)
"""Policy of all ports of a replica without an access file."""


def _name_line(message: str, text: str) -> str:
    """Return msgspec's message with a line in place of its count of bytes."""
    data = text.encode()
    return re.sub(r"\(byte (\d+)\)", lambda found: f"(line {len(data[: int(found[1]) + 1].splitlines())})", message)


def parse_access_policy(content: bytes) -> AccessPolicy:
    """Return the policy of the data port. A credential that several users list belongs to the first of them.

    Raises:
        ValueError: `content` is not a valid access file. The message continues the file's name.
    """
    text = parse_text(content)
    try:
        file = msgspec.json.decode(text, type=_AccessFile)
        ignored = [f"the member {path} is unknown" for path in _find_unknown(msgspec.json.decode(text), file, "$")]
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(f"is not a valid access file: {_name_line(str(error), text)}") from error
    with contextlib.suppress(ValueError, TypeError):  # an unknown member is nested too deeply for the check
        if has_repeated_member(text.encode()):
            ignored.append("an object has two members with the same name, and only the last counts")
    origins = set()
    for origin in file.cors_origins:
        try:
            origins.add(parse_origin(origin).encode())
        except ValueError as error:
            if origin == "null":  # browsers send it for a local file
                origins.add(b"null")
            else:
                ignored.append(f"{origin!r} in corsOrigins {error}")
    limits = {ANONYMOUS.name: _merge_limits(_Limits(), file.limits)}
    for user in file.users:
        if user.name in limits:
            raise ValueError(f"has two users with the name {user.name!r}; rename one")
        limits[user.name] = _merge_limits(user.limits, file.limits)
    users = [(user, _build_caller(user)) for user in reversed(file.users)]
    issuer = file.service_account_issuer or _Issuer("", ())
    return AccessPolicy(
        anonymous=Caller(ANONYMOUS.name, _ANONYMOUS_RULES, auth_revision=ANONYMOUS_REVISION) if file.open else None,
        by_token_hash={bytes.fromhex(digest): caller for user, caller in users for digest in user.token_hashes},
        by_common_name={name: caller for user, caller in users for name in user.common_names},
        accepts_certificates=file.client_certificates,
        by_subject={
            "system:serviceaccount:" + account.replace("/", ":"): caller
            for user, caller in users
            for account in user.service_accounts
        },
        issuer=issuer.issuer,
        issuer_keys=_parse_keys(issuer) if issuer.keys else {},
        limits=limits,
        default_limits=limits[ANONYMOUS.name],
        quotas=_parse_quotas(file.quotas),
        default_quota_bytes=file.default_quota_bytes,
        history_starts=dict(sorted((each.prefix.encode(), each.revision) for each in file.history_starts)),
        cors_origins=frozenset(origins),
        ignored=tuple(ignored),
    )


def _find_unknown(document: Any, decoded: object, path: str) -> Iterator[str]:
    """Yield the path of each member of a JSON document that decoding has left out."""
    if isinstance(decoded, tuple):
        for index, item in enumerate(decoded):
            yield from _find_unknown(document[index], item, f"{path}[{index}]")
    elif isinstance(decoded, msgspec.Struct):
        fields = dict(zip(decoded.__struct_encode_fields__, msgspec.structs.astuple(decoded), strict=True))
        for name, value in document.items():
            if name in fields:
                yield from _find_unknown(value, fields[name], f"{path}.{name}")
            else:
                yield f"{path}.{name}"


def _build_caller(user: _User) -> Caller:
    rights = [(_parse_action(text, user), rule.prefix.encode()) for rule in user.rules for text in rule.actions]
    return Caller(user.name, rights)


def _parse_action(text: str, user: _User) -> Action:
    try:
        return parse_member(text, Action)
    except ValueError as error:
        raise ValueError(f"gives the user {user.name!r} the action {text!r}, which {error}") from error


def _merge_limits(own: _Limits, default: _Limits) -> CallerLimits:
    rate = default.requests_per_second if own.requests_per_second is None else own.requests_per_second
    connections = default.connections if own.connections is None else own.connections
    write_rate = default.write_bytes_per_second if own.write_bytes_per_second is None else own.write_bytes_per_second
    read_rate = default.read_bytes_per_second if own.read_bytes_per_second is None else own.read_bytes_per_second
    return CallerLimits(rate or 0, connections or 0, write_rate or 0, read_rate or 0)


def _parse_quotas(quotas: tuple[_Quota, ...]) -> dict[bytes, int]:
    by_prefix: dict[bytes, int] = {}
    for quota in quotas:
        if quota.prefix.encode() in by_prefix:
            raise ValueError(f"has two quotas for the prefix {quota.prefix!r}; remove one")
        by_prefix[quota.prefix.encode()] = quota.max_bytes
    return by_prefix


def _parse_keys(issuer: _Issuer) -> dict[str | None, "PyJWK"]:
    """Return the public RSA and ECDSA keys. Other keys are ignored (RFC 7517 section 5)."""
    import jwt  # noqa: PLC0415 # only a replica with an issuer loads it

    keys = {}
    for document in issuer.keys:
        # PyJWT raises the built-in errors for members that are missing or have the wrong type.
        with contextlib.suppress(jwt.PyJWTError, KeyError, NotImplementedError, TypeError, ValueError):
            key = jwt.PyJWK(document)
            if key.algorithm_name in _ALGORITHMS and "d" not in document:
                keys[key.key_id] = key
    return keys
