"""The encryption of a topic, as the spec, the status and a replica describe it. No value here has a key's bytes."""

from collections.abc import Sequence

from sharedlogkv_operator.core.json_fields import ApiStruct


class KeyRef(ApiStruct, frozen=True):
    """A key. Only the id identifies it; see `sharedlogkv.inputs.topic_keys`."""

    name: str
    id: str

    def __str__(self) -> str:
        return f"{self.name} (id {self.id})"


class EncryptionSpec(ApiStruct, frozen=True):
    """`spec.encryption`. `key` is the entry of the Secret that encrypts new records."""

    secret_name: str
    key: str


class EncryptionStatus(EncryptionSpec, frozen=True):
    """`status.encryption`: the settings that new pods get. `needed_keys` is empty until a replica reports them."""

    needed_keys: Sequence[KeyRef] = []  # A tuple would never equal the stored status.


class KeyReport(ApiStruct, frozen=True):
    """`encryption` in a replica's /status. `key` is None while the replica lacks the key for new records."""

    key: KeyRef | None = None
    loaded_keys: Sequence[KeyRef] = ()
    needed_keys: Sequence[KeyRef] = ()

    @property
    def loaded_ids(self) -> set[str]:
        """The ids of the keys in the replica's memory."""
        return {key.id for key in self.loaded_keys}
