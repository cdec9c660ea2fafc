"""The progress of a rescue, as the resource has it: the command's annotation, and the operator's `status.rescue`."""

from dataclasses import dataclass

from sharedlogkv.api.reasons import Mark, select
from sharedlogkv.api.rescue import RescueRequest
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.report import find_condition
from sharedlogkv.cli.plugin.rescue.patches import apply_patch


def describe_content(header: Header) -> str:
    """Return the words by which a rescue recognizes its file, also under another name."""
    return f"store {header.store} at revision {header.revision} with {header.expected_keys} keys"


@dataclass(frozen=True, slots=True)
class Progress:
    """One version of the resource."""

    manifest: Manifest

    @property
    def topic(self) -> Manifest:
        """`status.topic`; empty if the store never had a topic."""
        return dict(self.manifest.get("status", {}).get("topic", {}))

    @property
    def rescue(self) -> Manifest:
        """`status.rescue`; empty if the operator knows of no rescue."""
        return dict(self.manifest.get("status", {}).get("rescue", {}))

    @property
    def encryption(self) -> Manifest:
        """`status.encryption`; empty if the bound topic is plain."""
        return dict(self.manifest.get("status", {}).get("encryption", {}))

    @property
    def wanted_encryption(self) -> Manifest:
        """`spec.encryption`; empty if a new topic would be plain."""
        return dict(self.manifest["spec"].get("encryption", {}))

    @property
    def wanted_key(self) -> str:
        """`SECRET/NAME` of the key in the spec; empty if it has none."""
        wanted = self.wanted_encryption
        return f"{wanted['secretName']}/{wanted['key']}" if wanted else ""

    @property
    def file_secret(self) -> str:
        """The name of the Secret with the key of an encrypted rescue file."""
        return f"{self.manifest['metadata']['name']}-rescue-key"

    @property
    def recipients(self) -> list[str]:
        """`spec.backup.recipients`."""
        return list(self.manifest["spec"].get("backup", {}).get("recipients", ()))

    @property
    def has_switched(self) -> bool:
        """True if the new topic is bound, and no second rescue has begun."""
        request = self.request
        is_leaving = request is not None and request.topic_id == self.topic["id"]
        return self.rescue.get("state") == "Restoring" and not is_leaving

    @property
    def is_finished(self) -> bool:
        """True if the rescue has ended, and the store is Ready or only at a limit. A full store stays full."""
        ready = self.find_condition("Ready")
        return not self.rescue and (ready.get("status") == "True" or ready.get("reason") in select(Mark.LIMIT))

    @property
    def awaits_data(self) -> bool:
        """True if a rescue has bound the topic, and has not filled it. This also holds during a second rescue."""
        restore = self.manifest.get("status", {}).get("restore", {})
        return bool(self.topic.get("rescued")) and restore.get("state") in ("Awaited", "Running")

    @property
    def request(self) -> RescueRequest | None:
        """The annotation, unless it is left over from a finished rescue."""
        request = RescueRequest.parse(self.manifest["metadata"].get("annotations", {}))
        return request if request and request.topic_id in (self.topic.get("id"), self.rescue.get("topicId")) else None

    @property
    def undo(self) -> Manifest:
        """The patch that makes the spec name the bound topic again."""
        return self.request.undo if self.request and not self.has_switched else {}

    @property
    def bound_spec(self) -> Manifest:
        """The spec of the bound topic, with its name."""
        return apply_patch(apply_patch(self.manifest["spec"], self.undo), {"topic": {"name": self.topic["name"]}})

    def has_verified(self, saved: Header) -> bool:
        """Return whether an earlier command has verified this rescue's file. A switch always follows a verification."""
        return self.has_switched or (self.request is not None and self.request.content == describe_content(saved))

    def find_condition(self, kind: str) -> Manifest:
        """Return a condition; empty unless the operator has written it for the present spec."""
        condition = find_condition(self.manifest, kind)
        return condition if condition.get("observedGeneration") == self.manifest["metadata"]["generation"] else {}
