"""The encryption of a topic, as the spec and the status describe it. No value here has a key's bytes."""

from collections.abc import Sequence

from sharedlogkv.api.status import KeyRef
from sharedlogkv_operator.core.json_fields import ApiStruct


class EncryptionSpec(ApiStruct, frozen=True):
    """`spec.encryption`. `key` is the entry of the Secret that encrypts new records."""

    secret_name: str
    key: str


class EncryptionStatus(EncryptionSpec, frozen=True):
    """`status.encryption`: the settings that new pods get. `needed_keys` is empty until a replica reports them."""

    needed_keys: Sequence[KeyRef] = []  # A tuple would never equal the stored status.
