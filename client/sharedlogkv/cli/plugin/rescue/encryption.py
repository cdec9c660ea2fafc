"""Compares the encryption of a store's topic with `spec.encryption`, which the new topic of a rescue gets.

An entry of a Secret is written `SECRET/NAME`. Keys are compared by their ids, because an entry may have been renamed,
or overwritten with another key.
"""

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias

from sharedlogkv.cli.plugin.rescue.observation import Observation
from sharedlogkv.cli.plugin.rescue.progress import Progress
from sharedlogkv.inputs.topic_keys import derive_key_id, parse_key

Secrets: TypeAlias = Mapping[str, Mapping[str, bytes] | None]
"""The entries of each Secret of `list_key_secrets`; None for a missing Secret."""


@dataclass(frozen=True, slots=True)
class EncryptionChange:
    """The effect of a new topic on the encryption.

    Attributes:
        was_encrypted: True if the bound topic is encrypted.
        key: the entry with the only key of the new topic; empty for a plain topic.
        retired: the entries that only the bound topic needs.
        lost: the names of the keys that the bound topic needs, and that no entry has.
    """

    was_encrypted: bool = False
    key: str = ""
    retired: Sequence[str] = ()
    lost: Sequence[str] = ()

    @property
    def encrypts(self) -> bool:
        """True if a plain topic is replaced by an encrypted one."""
        return bool(self.key) and not self.was_encrypted

    @property
    def decrypts(self) -> bool:
        """True if an encrypted topic is replaced by a plain one."""
        return self.was_encrypted and not self.key

    @property
    def needs_new_topic(self) -> bool:
        """True if the change is a reason to rescue a healthy store."""
        return self.encrypts or self.decrypts or bool(self.retired or self.lost)


STAYS_PLAIN: Final = EncryptionChange()


def list_key_secrets(progress: Progress) -> set[str]:
    """Return the names of the Secrets with the keys of the bound topic and of a new one."""
    return {name for part in ("status", "spec") if (name := progress.get(part, "encryption").get("secretName"))}


def plan_encryption(progress: Progress, seen: Observation, secrets: Secrets) -> EncryptionChange:
    """Return the change. The operator checks that new pods can use `spec.encryption`."""
    statuses = {} if progress.has_switched else seen.statuses  # after the switch, old pods may still answer
    bound = progress.get("status", "encryption")
    needed = {key["id"]: key["name"] for key in bound.get("neededKeys", ())}
    needed |= {key.id: key.name for each in statuses.values() if each.encryption for key in each.encryption.needed_keys}
    ids = _derive_ids(secrets)
    former = needed.keys() - {ids.get(progress.wanted_key)}
    return EncryptionChange(
        was_encrypted=bool(bound or needed),
        key=progress.wanted_key,
        retired=tuple(sorted(entry for entry, key_id in ids.items() if key_id in former)),
        lost=tuple(name for key_id, name in needed.items() if key_id not in ids.values()),
    )


def _derive_ids(secrets: Secrets) -> dict[str, str]:
    """Return the id of each entry that is a key."""
    ids = {}
    for secret, entries in secrets.items():
        for name, content in (entries or {}).items():
            with contextlib.suppress(ValueError):
                ids[f"{secret}/{name}"] = derive_key_id(parse_key(content))
    return ids
