"""The content of the Secrets that a store owns.

- `<store>-operator`: the CA with its key, and the tokens of the operator and of Prometheus. No pod mounts it.
- `<store>-admin`: the endpoint, the admin's token and the CA bundle, for applications. With etcd's API, it also has
  the variables of `core.access.etcdctl`.
- `<store>-replica`: the certificate, the CA bundle, access.json and the peers' secret. The replicas mount it.
- One Secret for each user with `secretName`: like `<store>-admin`, with the user's name and token. `<store>-operator`
  records its name before it is created. By this list, the operator finds and deletes the Secrets of removed users.

Each key and token is stored in exactly one Secret, and the other Secrets are derived from stored values only. So the
Secrets agree again after a crash between two writes.
"""

import base64
import functools
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Final

from sharedlogkv.inputs.certificate_names import NameMatch, match_name
from sharedlogkv_operator.core import certificates
from sharedlogkv_operator.core.access.access_file import (
    AccessFile,
    Entries,
    Issuer,
    build_access_file,
    find_entry_problem,
    parse_issuer,
    parse_token,
)
from sharedlogkv_operator.core.access.etcdctl import build_etcdctl_entries, list_unwanted_entries
from sharedlogkv_operator.core.children.adoption import build_adoption_patch, is_orphan, is_owned
from sharedlogkv_operator.core.children.inherited_metadata import find_secret_changes, inherit_in_new_secret
from sharedlogkv_operator.core.children.manifests import (
    Manifest,
    build_endpoint,
    build_labels,
    build_secret,
    compute_digest,
)
from sharedlogkv_operator.core.constants import (
    ACCESS_ENTRY,
    CA_ENTRY,
    CERTIFICATE_ENTRY,
    KEY_ENTRY,
    MONITOR_TOKEN_ENTRY,
    PEER_SECRET_ENTRY,
)
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.client_trust import ClientTrust
from sharedlogkv_operator.core.model.conditions import format_time
from sharedlogkv_operator.core.model.resource import Identity, Resource, SecretRole, TlsMode, User

CA_KEY_ENTRY: Final = "ca.key"
OPERATOR_TOKEN_ENTRY: Final = "operator-token"
TOKEN_ENTRY: Final = "SLKV_TOKEN"
URL_ENTRY: Final = "SLKV_URL"
CA_VARIABLE_ENTRY: Final = "SLKV_CA"
"""A copy of `ca.crt`, for pods that take the Secret by `envFrom`."""

USER_ENTRY: Final = "SLKV_USER"
USER_SECRETS_ENTRY: Final = "user-secrets"
PUBLISHED_ENTRY: Final = "ca-published-at"

UNLOADABLE_ADVICE: Final = "Correct that Secret: running replicas keep their last certificate, but no new pod starts"

_SECRET_NAME: Final = re.compile(r"[a-z0-9][-a-z0-9.]*")


@dataclass(frozen=True, slots=True)
class StoreSecrets:
    """A store's Secrets as they are stored, and the inputs for their next version.

    Attributes:
        resource: the store.
        live: the Secrets of `resource.access_secret_names` and of removed users. A missing Secret is None.
        issuer: None if it is unknown. The issuer in the stored access.json then stays.
        now: the current time.
        generate_key: returns a new private key.
        generate_token: returns a new token.
    """

    resource: Resource
    live: Mapping[str, JsonObject | None] = field(repr=False)
    issuer: Issuer | None
    now: datetime
    generate_key: certificates.GenerateKey
    generate_token: Callable[[], bytes]

    @property
    def names(self) -> list[str]:
        """The names of the Secrets that the store should have, in the order of writing."""
        operator, admin, replica = self.resource.identity.secret_names
        return [operator, admin, *self._select_users(), replica]

    @property
    def obsolete_names(self) -> list[str]:
        """The names of the users' Secrets that the store still owns, although no user gets them any more."""
        if self.resource.ignored.has_any_in("spec.access"):  # A field of another release may ask for them.
            return []
        return sorted(self._find_user_secrets().difference(self._select_users(), self.resource.encryption_secret_names))

    def is_foreign(self, name: str) -> bool:
        """Return True if the Secret exists, and the store neither owns nor adopts it."""
        secret = self.live.get(name)
        return secret is not None and not is_owned(secret, self.resource.identity) and not self.may_adopt(name)

    def may_adopt(self, name: str) -> bool:
        """Return True for a restored Secret. A user's copy of a Secret has the same labels, but another name."""
        identity, secret = self.resource.identity, self.live.get(name)
        if secret is None or not is_orphan(secret, identity):
            return False
        if name in identity.secret_names:
            return True
        recorded = list_user_secrets(identity, self.live.get(identity.name_secret(SecretRole.OPERATOR)) or {})
        is_wanted = any(user.secret_name == name for user in self.resource.spec.access.users)
        return USER_ENTRY in get_object(secret, "data") and (is_wanted or name in recorded)

    def plan_patch(self, name: str) -> JsonObject | None:
        """Return the merge patch that adopts a Secret, corrects its inherited metadata and removes entries, or None.

        Server-side apply would not remove the entries with which the Secret was created or restored.
        """
        secret = self.live.get(name)
        if secret is None or self.is_foreign(name):
            return None
        metadata = find_secret_changes(secret, self.resource.spec.inherited_metadata)
        if self.may_adopt(name):
            metadata = {
                **metadata,
                **get_object(build_adoption_patch("Secret", secret, self.resource.identity), "metadata"),
            }
        patch: Manifest = {"metadata": {**metadata, "resourceVersion": self._get_version(name)}}
        if unwanted := list_unwanted_entries(self.resource).intersection(get_object(secret, "data")):
            patch["data"] = dict.fromkeys(sorted(unwanted))
        return patch if metadata or unwanted else None

    def plan_write(self, name: str) -> Manifest | None:
        """Return the next version of a Secret in `names`, or None if it is up to date."""
        identity = self.resource.identity
        builders: dict[str, Callable[[], Entries]] = {
            identity.name_secret(SecretRole.OPERATOR): self._build_operator_entries,
            identity.name_secret(SecretRole.ADMIN): self._build_admin_entries,
            identity.name_secret(SecretRole.REPLICA): self._build_replica_entries,
        }
        wanted = builders[name]() if name in builders else self._build_user_entries(self._select_users()[name])
        stored, labels = self.read_owned(name), get_object(self.live[name] or {}, "metadata", "labels")
        if wanted.items() <= stored.items() and build_labels(identity).items() <= labels.items():
            return None
        manifest = build_secret(identity, name, wanted)
        return manifest if self.live[name] else inherit_in_new_secret(manifest, self.resource.spec.inherited_metadata)

    def find_problems(self) -> list[str]:
        """Return a message for each part of `spec.access` and `spec.tls` that has no effect."""
        problems = self._build_access_file().problems
        selected = self._select_users()
        problems += [
            f"user {user.name}: the Secret {user.secret_name} is used for something else; choose another secretName"
            for user in self.resource.spec.access.users
            if user.secret_name and selected.get(user.secret_name) is not user
        ]
        if problem := self.find_key_pair_problem():
            problems.append(f"{problem}. {UNLOADABLE_ADVICE}")
        if problem := self._find_ca_problem():
            problems.append(f"{problem}. Put the certificate's root CA there")
        return problems

    def find_key_pair_problem(self) -> str | None:
        """Return why the certificate or the key of `tls.secretRef` is unusable, or None."""
        if (source := self.resource.spec.tls.secret_ref) is None:
            return None
        secrets = {source.name: self.read_own_certificate()}
        check_key = functools.partial(certificates.check_key_pair, secrets[source.name].get(CERTIFICATE_ENTRY, b""))
        problem = find_entry_problem(secrets, source.name, CERTIFICATE_ENTRY, certificates.check_certificates)
        return problem or find_entry_problem(secrets, source.name, KEY_ENTRY, check_key)

    def _find_ca_problem(self) -> str | None:
        source, entries = self.resource.spec.tls.secret_ref, self.read_own_certificate()
        if source is None or not entries.get(CA_ENTRY):  # some issuers leave it out or empty
            return None
        return find_entry_problem({source.name: entries}, source.name, CA_ENTRY, certificates.check_certificates)

    def read_own_certificate(self) -> Entries:
        """Return the entries of the Secret in `tls.secretRef`, if there is one."""
        source = self.resource.spec.tls.secret_ref
        return parse_entries(self.live[source.name]) if source else {}

    def match_service_name(self) -> NameMatch | None:
        """Return where the certificate of `tls.secretRef` has the Service's name; None without such a certificate."""
        chain = certificates.parse_bundle(self.read_own_certificate().get(CERTIFICATE_ENTRY, b""))
        return match_name(chain[0], self.resource.identity.host) if chain else None

    def list_client_secrets(self) -> dict[str, str]:
        """Return the user of each Secret for clients, by its name. Secrets that only the spec has yet are left out."""
        identity = self.resource.identity
        recorded = list_user_secrets(identity, self.live[identity.name_secret(SecretRole.OPERATOR)] or {})
        users = {
            name: self.read_owned(name).get(USER_ENTRY, b"").decode(errors="replace") or user.name
            for name, user in self._select_users().items()
            if name in recorded
        }
        return {identity.name_secret(SecretRole.ADMIN): "admin", **users}

    @property
    def mounted_version(self) -> str:
        """A value that changes with each mounted Secret, and reveals nothing of their content."""
        names = (self.resource.identity.name_secret(SecretRole.REPLICA), *self.resource.spec.tls.secret_names)
        keys = sorted(self.resource.encryption_secret_names)
        return compute_digest([self._get_version(name) for name in (*names, *keys)])

    @property
    def input_version(self) -> object:
        """A value that changes with each input except the time."""
        resource = self.resource
        return resource.identity.generation, resource.ignored, self.issuer, *map(self._get_version, self.live)

    @property
    def is_rotating(self) -> bool:
        """True while the bundle has an earlier CA."""
        return len(certificates.parse_bundle(self.read(SecretRole.REPLICA).get(CA_ENTRY, b""))) > 1

    @property
    def is_rotating_for_service(self) -> bool:
        """True while the operator's CA is replaced, if it signs for the Service's name in spite of `tls.secretRef`."""
        return self.is_rotating and self.match_service_name() is NameMatch.NONE

    @property
    def switch_time(self) -> datetime:
        """The time from which the replicas' certificate comes from the operator's newest CA."""
        return (self._parse_server_tls().published_at or self.now) + self._overlap

    def find_client_trust(self) -> ClientTrust | None:
        """Return the CAs that clients must trust; None without TLS, or while a Secret is missing or damaged."""
        tls, published = self.resource.spec.tls, self.read(SecretRole.ADMIN).get(CA_ENTRY, b"")
        served = self.read_own_certificate() if tls.secret_ref else self.read(SecretRole.REPLICA)
        chain = certificates.parse_bundle(served.get(CERTIFICATE_ENTRY, b""))
        if tls.mode is TlsMode.DISABLED or not chain or not published:
            return None
        is_only_own = tls.secret_ref is not None and not self.is_rotating_for_service
        bundle = certificates.parse_bundle(served.get(CA_ENTRY, b"") if is_only_own else published)
        fingerprints = sorted(set(map(certificates.compute_fingerprint, bundle)))
        return ClientTrust(certificates.identify_issuer(chain, bundle), fingerprints)

    @property
    def _overlap(self) -> timedelta:
        return timedelta(seconds=self.resource.spec.tls.ca_overlap_seconds)

    def _build_operator_entries(self) -> Entries:
        authority = certificates.renew_authority(self._parse_authority(), now=self.now, generate_key=self.generate_key)
        user_secrets = " ".join(sorted({*self._select_users(), *self._find_user_secrets()})).encode()
        # The entry is written only if a user has a Secret, or to empty an earlier list.
        has_list = bool(user_secrets) or USER_SECRETS_ENTRY in self.read(SecretRole.OPERATOR)
        return {
            CA_ENTRY: authority.certificate_pem,
            CA_KEY_ENTRY: authority.key_pem,
            **self._keep_tokens(SecretRole.OPERATOR, OPERATOR_TOKEN_ENTRY, MONITOR_TOKEN_ENTRY),
            **({USER_SECRETS_ENTRY: user_secrets} if has_list else {}),
        }

    def _build_admin_entries(self) -> Entries:
        return self._build_client_entries("admin", self._keep_tokens(SecretRole.ADMIN, TOKEN_ENTRY)[TOKEN_ENTRY])

    def _build_user_entries(self, user: User) -> Entries:
        entries = self._build_client_entries(user.name, self._find_token(user) or self.generate_token())
        return {**entries, CA_VARIABLE_ENTRY: entries[CA_ENTRY], USER_ENTRY: user.name.encode()}

    def _build_client_entries(self, user: str, token: bytes) -> Entries:
        etcdctl = build_etcdctl_entries(self.resource, user=user, token=token)
        return {**self.build_address_entries(), TOKEN_ENTRY: token, **etcdctl}

    def _select_users(self) -> dict[str, User]:
        """Return the users that get a Secret, by its name."""
        users = self.resource.spec.access.users
        return {user.secret_name: user for user in users if user.secret_name and self._may_have(user, user.secret_name)}

    def _may_have(self, user: User, name: str) -> bool:
        """Return True if the Secret already belongs to the user, or if nothing else uses its name."""
        if self.read_owned(name).get(USER_ENTRY) == user.name.encode():
            return True
        identity, spec = self.resource.identity, self.resource.spec
        reserved = {*identity.secret_names, *spec.tls.secret_names, *spec.kafka.secret_names}
        reserved |= self.resource.encryption_secret_names
        reserved |= {source.name for each in spec.access.users for source in each.token_secret_refs}
        reserved |= {other.secret_name for other in spec.access.users if other is not user and other.secret_name}
        return name not in reserved and not self.is_foreign(name)

    def _find_token(self, user: User) -> bytes | None:
        """Return the stored token in a user's Secret. A token never passes from one user to another."""
        entries = self.read_owned(user.secret_name or "")
        return parse_token(entries.get(TOKEN_ENTRY)) if entries.get(USER_ENTRY) == user.name.encode() else None

    def _find_user_secrets(self) -> set[str]:
        """Return the names of the stored Secrets that were generated for present or former users."""
        names = self.live.keys() - self.resource.identity.secret_names
        return {name for name in names if self.read_owned(name)}

    def build_address_entries(self) -> Entries:
        """Return the URL and the CAs, which all clients need."""
        tls = self._parse_server_tls()
        bundle = tls.bundle
        if (authority := self._parse_authority()) is not None:
            bundle = certificates.renew_bundle(tls, authority, overlap=self._overlap, now=self.now)
        if self.find_key_pair_problem() or self._find_ca_problem():
            # The replicas may still serve the last certificate, so clients must keep its CA.
            published = certificates.parse_bundle(self.read(SecretRole.ADMIN).get(CA_ENTRY, b""))
            bundle += tuple(each for each in published if not certificates.is_generated(each))
        bundle += certificates.parse_bundle(self.read_own_certificate().get(CA_ENTRY, b""))
        return {
            URL_ENTRY: build_endpoint(self.resource).encode(),
            CA_ENTRY: certificates.format_bundle(dict.fromkeys(bundle)),
        }

    def _build_replica_entries(self) -> Entries:
        tls = self._parse_server_tls()
        # Without a stored CA the certificates stay as they are, and access.json still changes.
        if (authority := self._parse_authority()) is not None:
            tls = certificates.renew_server_tls(
                tls,
                authority,
                dns_names=_list_dns_names(self.resource),
                overlap=self._overlap,
                now=self.now,
                generate_key=self.generate_key,
            )
        return {
            CERTIFICATE_ENTRY: tls.pair.certificate_pem if tls.pair else b"",
            KEY_ENTRY: tls.pair.key_pem if tls.pair else b"",
            CA_ENTRY: certificates.format_bundle(tls.bundle),
            PUBLISHED_ENTRY: format_time(tls.published_at or self.now).encode(),
            ACCESS_ENTRY: self._build_access_file().content,
            **self._keep_tokens(SecretRole.REPLICA, PEER_SECRET_ENTRY),
        }

    def _build_access_file(self) -> AccessFile:
        operator, admin = self.read(SecretRole.OPERATOR), self.read(SecretRole.ADMIN)
        generated = self._find_user_secrets()
        return build_access_file(
            self.resource,
            built_in_tokens={
                "operator": parse_token(operator.get(OPERATOR_TOKEN_ENTRY)),
                "monitor": parse_token(operator.get(MONITOR_TOKEN_ENTRY)),
                "admin": parse_token(admin.get(TOKEN_ENTRY)),
            },
            # A generated token belongs to one user, so `tokenSecretRefs` can't give it to another.
            secrets={name: {} if name in generated else parse_entries(secret) for name, secret in self.live.items()},
            issuer=self.issuer or parse_issuer(self.read(SecretRole.REPLICA).get(ACCESS_ENTRY, b"")),
            generated_tokens={
                user.name: token for user in self._select_users().values() if (token := self._find_token(user))
            },
        )

    def _keep_tokens(self, role: SecretRole, *names: str) -> Entries:
        """Return the stored tokens, with a new token for each that is missing or unusable."""
        entries = self.read(role)
        return {name: parse_token(entries.get(name)) or self.generate_token() for name in names}

    def _parse_authority(self) -> certificates.KeyPair | None:
        entries = self.read(SecretRole.OPERATOR)
        return certificates.parse_authority(entries.get(CA_ENTRY, b""), entries.get(CA_KEY_ENTRY, b""))

    def _parse_server_tls(self) -> certificates.ServerTls:
        entries = self.read(SecretRole.REPLICA)
        try:
            published_at = datetime.fromisoformat(entries.get(PUBLISHED_ENTRY, b"").decode()).replace(tzinfo=UTC)
        except ValueError:
            published_at = None
        return certificates.ServerTls(
            certificates.parse_key_pair(entries.get(CERTIFICATE_ENTRY, b""), entries.get(KEY_ENTRY, b"")),
            certificates.parse_bundle(entries.get(CA_ENTRY, b"")),
            published_at and min(published_at, self.now),
        )

    def _get_version(self, name: str) -> object:
        return get_object(self.live[name] or {}, "metadata").get("resourceVersion")

    def read(self, role: SecretRole) -> Entries:
        """Return the entries of one of the three Secrets that every store has."""
        return self.read_owned(self.resource.identity.name_secret(role))

    def read_owned(self, name: str) -> Entries:
        """Return the entries of a Secret, or none if it is missing or foreign."""
        return {} if self.is_foreign(name) else parse_entries(self.live.get(name))


def list_user_secrets(identity: Identity, operator_secret: JsonObject) -> list[str]:
    """Return the names of the users' Secrets that `<store>-operator` has recorded."""
    entries = _parse_own_entries(operator_secret, identity)
    names = entries.get(USER_SECRETS_ENTRY, b"").decode(errors="replace").split()
    return [name for name in names if _SECRET_NAME.fullmatch(name)]


@dataclass(frozen=True, slots=True)
class ReplicaLogin:
    """The operator's credentials for the admin port of one store.

    Attributes:
        server_name: the name that the replicas' certificate must have.
        ca_bundle: the store's CAs in PEM format; never empty.
        token: the operator's token.
    """

    server_name: str
    ca_bundle: str
    token: str = field(repr=False)


def parse_replica_login(
    identity: Identity, *, operator_secret: JsonObject | None, replica_secret: JsonObject | None
) -> ReplicaLogin | None:
    """Return the operator's credentials, or None if a Secret is missing, damaged or foreign."""
    token = parse_token(_parse_own_entries(operator_secret, identity).get(OPERATOR_TOKEN_ENTRY))
    bundle = certificates.parse_bundle(_parse_own_entries(replica_secret, identity).get(CA_ENTRY, b""))
    if token is None or not bundle:
        return None
    return ReplicaLogin(identity.host, certificates.format_bundle(bundle).decode(), token.decode())


def parse_entries(secret: JsonObject | None) -> Entries:
    """Return the decoded data of a Secret."""
    return {name: base64.b64decode(str(value or "")) for name, value in get_object(secret or {}, "data").items()}


def _parse_own_entries(secret: JsonObject | None, identity: Identity) -> Entries:
    is_own = secret is not None and (is_owned(secret, identity) or is_orphan(secret, identity))
    return parse_entries(secret) if is_own else {}


def _list_dns_names(resource: Resource) -> list[str]:
    identity = resource.identity
    service = (identity.name, f"{identity.name}.{identity.namespace}", identity.host, f"{identity.host}.cluster.local")
    # `kubectl port-forward` listens on localhost.
    return list(dict.fromkeys((*service, "localhost", *resource.spec.tls.dns_names)))
