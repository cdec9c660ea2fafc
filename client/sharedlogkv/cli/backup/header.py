"""The first line of a backup. It says which store wrote the backup, and where it stands in that store's history."""

from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final, NamedTuple, Self

from sharedlogkv.client.model import Json

FORMAT: Final = "sharedlogkv-backup"
FIRST_VERSION: Final = 1
ACCOUNTS_VERSION: Final = 2
"""The version for a store with users or roles from etcd's API. Earlier releases refuse it, and so lose none of them."""
ENCRYPTED_VERSION: Final = 3
"""The first line stays plain in this version. So it must never have a key, a user's name, or a hash of the content."""
NO_STORE: Final = ""
"""The store of a backup that names none, as those of version 0.2."""


class Origin(NamedTuple):
    """The backup from which a store was restored. `store` and `id` are empty if they are not known."""

    store: str
    id: str
    revision: int

    @classmethod
    def parse(cls, document: Json | None) -> Self | None:
        """Parse the member `restoredFrom`, which may be missing."""
        return None if document is None else cls(str(document["store"]), str(document["id"]), int(document["revision"]))


class AccountSummary(NamedTuple):
    """The users and roles that the store had from etcd's API.

    Attributes:
        users: their number.
        roles: their number.
        is_auth_enabled: True if `AuthEnable` had closed the store.
        missing_because: why the backup does not have them; empty if it has.
    """

    users: int
    roles: int
    is_auth_enabled: bool
    missing_because: str = ""

    @classmethod
    def parse(cls, document: Json) -> Self:
        """Parse the member `accounts`."""
        counts = int(document["userCount"]), int(document["roleCount"])
        return cls(*counts, bool(document["authEnabled"]), str(document.get("missingBecause", "")))

    def build_json(self) -> Json:
        """Return the member `accounts`."""
        document = {"userCount": self.users, "roleCount": self.roles, "authEnabled": self.is_auth_enabled}
        return {**document, "missingBecause": self.missing_because} if self.missing_because else document


class EventualSource(NamedTuple):
    """The replica whose memory a backup has, if the log has not confirmed that it was current.

    Attributes:
        replica: its name; empty if it is of an earlier release.
        is_complete: False if it was known to lack data, or to be wrong.
        problem: the reason of its warning, such as `TopicLost`; empty if it had none.
    """

    replica: str
    is_complete: bool
    problem: str = ""

    @classmethod
    def parse(cls, document: Json) -> Self | None:
        """Parse the members of a first line. Return None for a backup that was taken in the usual way."""
        if document.get("consistency") != "eventual":
            return None
        return cls(str(document["replica"]), bool(document["complete"]), str(document["problem"]))

    def build_json(self) -> Json:
        """Return the members for a first line, a list or a result."""
        members = {"replica": self.replica, "complete": self.is_complete, "problem": self.problem}
        return {"consistency": "eventual", **members}

    def describe(self) -> str:
        """Return how the backup was taken, and what it may lack."""
        source = (self.replica or "one replica") + (f", which reported {self.problem}" if self.problem else "")
        gap = "it may lack the last writes" if self.is_complete else "it is incomplete: keys may be missing or wrong"
        return f"the backup was taken with --consistency eventual from {source}; {gap}"


@dataclass(frozen=True, slots=True)
class Header:
    """The members of the first line. Backups that name no store have only the first three.

    Attributes:
        revision: the store's revision that the backup has.
        time: start of the backup by the command's clock, in RFC 3339.
        expected_keys: the number of keys. The last line has the exact number.
        id: random id of the backup.
        store: id of the store.
        store_name: `<cluster>/<namespace>/<name>` of the store; empty if it has none.
        store_time: start of the backup by the replica's clock, in RFC 3339.
        sequence: one more than in the store's earlier backups of the folder.
        restored_from: the backup from which the store was restored.
        taken_over_from: id of the store before its last take-over.
        adopted_revision: the folder's backups without a store, up to this revision, are of this store too.
        accounts: None if the store had no users and roles from etcd's API.
        eventual: None unless the backup was taken with `--consistency eventual`.
        is_encrypted: True if the rest of the file needs a private key.
        is_decrypted: True for a plain backup of an encrypted store. Earlier releases do not record it.
        is_unproven: True if the backup is of a past state that may lack keys.
    """

    revision: int
    time: str
    expected_keys: int
    id: str = ""
    store: str = NO_STORE
    store_name: str = ""
    store_time: str = ""
    sequence: int = 0
    restored_from: Origin | None = None
    taken_over_from: str = ""
    adopted_revision: int = 0
    accounts: AccountSummary | None = None
    eventual: EventualSource | None = None
    is_encrypted: bool = False
    is_decrypted: bool = False
    is_unproven: bool = False

    @classmethod
    def parse(cls, document: Json) -> Self:
        """Parse the first line. Raises `KeyError`, `OverflowError`, `TypeError` or `ValueError` if it is damaged."""
        is_encrypted = document["version"] == ENCRYPTED_VERSION
        has_accounts = "accounts" in document if is_encrypted else document["version"] == ACCOUNTS_VERSION
        return cls(
            revision=int(document["revision"]),
            time=str(document["time"]),
            expected_keys=int(document["expectedKeys"]),
            id=str(document.get("id", "")),
            store=str(document.get("store", NO_STORE)),
            store_name=str(document.get("storeName", "")),
            store_time=str(document.get("storeTime", "")),
            sequence=int(document.get("sequence", 0)),
            restored_from=Origin.parse(document.get("restoredFrom")),
            taken_over_from=str(document.get("takenOverFrom", "")),
            adopted_revision=int(document.get("adoptedRevision", 0)),
            accounts=AccountSummary.parse(document["accounts"]) if has_accounts else None,
            eventual=EventualSource.parse(document),
            is_encrypted=is_encrypted,
            is_decrypted=bool(document.get("decrypted")),
            is_unproven=bool(document.get("unproven")),
        )

    def build_json(self) -> dict[str, Any]:
        """Return the first line, without the members that are empty."""
        required = {"revision": self.revision, "time": self.time, "expectedKeys": self.expected_keys}
        optional = {
            "id": self.id,
            "store": self.store,
            "storeName": self.store_name,
            "storeTime": self.store_time,
            "sequence": self.sequence,
            "restoredFrom": self.restored_from and self.restored_from._asdict(),
            "takenOverFrom": self.taken_over_from,
            "adoptedRevision": self.adopted_revision,
            "accounts": self.accounts and self.accounts.build_json(),
            "decrypted": self.is_decrypted,
            "unproven": self.is_unproven,
        }
        plain_version = FIRST_VERSION if self.accounts is None else ACCOUNTS_VERSION
        version = ENCRYPTED_VERSION if self.is_encrypted else plain_version
        given = {name: value for name, value in optional.items() if value}
        return {"format": FORMAT, "version": version, **required, **given, **self.build_consistency_json()}

    def build_consistency_json(self) -> Json:
        """Return the members that say how the backup was taken. A usual backup has none."""
        return {} if self.eventual is None else self.eventual.build_json()

    def build_encryption_json(self) -> Json:
        """Return the member that marks an encrypted backup in a list or a result."""
        return {"encrypted": True} if self.is_encrypted else {}

    @property
    def is_complete(self) -> bool:
        """False if the backup is of a replica that was known to lack data."""
        return self.eventual is None or self.eventual.is_complete

    @property
    def page_kinds(self) -> tuple[str, ...]:
        """The kinds of pages that may follow."""
        return ("items", "leases") if self.accounts is None else ("items", "leases", "roles", "users")

    @property
    def has_accounts(self) -> bool:
        """True if the store had users or roles, and the backup has them."""
        return self.accounts is not None and not self.accounts.missing_because

    @property
    def times(self) -> tuple[datetime | None, datetime | None]:
        """The start by the command's clock and by the replica's. None stands for an unknown time."""
        return _parse_time(self.time), _parse_time(self.store_time)

    def name_encrypted_source(self, name: str) -> str:
        """Return the backup `name` or its store, whichever is encrypted; empty if both are plain."""
        if self.is_decrypted:
            return f"the store of {name}"
        return name if self.is_encrypted else ""

    def describe_store(self) -> str:
        """Return the store for a message."""
        if self.store == NO_STORE:
            return "an unknown store"
        return f"store {self.store} ({self.store_name})" if self.store_name else f"store {self.store}"


def _parse_time(text: str) -> datetime | None:
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        return None
    return moment if moment.tzinfo else None
