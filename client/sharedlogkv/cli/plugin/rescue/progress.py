"""The progress of a rescue, as the resource has it: the command's annotation, `status.move` and `status.rescue`."""

from dataclasses import dataclass

from sharedlogkv.api.reasons import Mark, select
from sharedlogkv.api.rescue import MOVE_ANNOTATION, RescueRequest
from sharedlogkv.api.topic_move import MoveStatus, Step
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.report import find_condition, find_move
from sharedlogkv.cli.plugin.rescue.patches import apply_patch


def describe_content(header: Header) -> str:
    """Return the words by which a rescue recognizes its file, also under another name."""
    return f"store {header.store} at revision {header.revision} with {header.expected_keys} keys"


@dataclass(frozen=True, slots=True)
class Progress:
    """One version of the resource."""

    manifest: Manifest

    def get(self, *path: str) -> Manifest:
        """Return an object of the resource, such as `spec`, `encryption`; empty if it is missing."""
        found = self.manifest
        for name in path:
            found = found.get(name, {})
        return found

    @property
    def topic(self) -> Manifest:
        """`status.topic`; empty if the store never had a topic."""
        return self.get("status", "topic")

    @property
    def wanted_key(self) -> str:
        """`SECRET/NAME` of the key in the spec; empty if a new topic would be plain."""
        wanted = self.get("spec", "encryption")
        return f"{wanted['secretName']}/{wanted['key']}" if wanted else ""

    @property
    def move(self) -> MoveStatus | None:
        """`status.move`, unless it is over."""
        return find_move(self.manifest)

    @property
    def is_switching(self) -> bool:
        """True if a move can no longer be taken back."""
        return self.move is not None and self.move.step not in (Step.PREPARING, Step.COPYING)

    @property
    def is_move_wanted(self) -> bool:
        """True if the spec allows the operator to leave the bound topic."""
        topic = self.get("spec", "topic")
        is_unasked = self.move is not None and topic.get("onLoss", "").lower() == "rescue" and "lastCopy" in self.topic
        return is_unasked or topic.get("moveFrom") == self.topic["id"]

    @property
    def has_switched(self) -> bool:
        """True if a rescue in place has bound the new topic, and no second rescue has begun."""
        is_leaving = self.request is not None and self.request.topic_id == self.topic["id"]
        return self.get("status", "rescue").get("state") == "Restoring" and not is_leaving

    @property
    def awaits_data(self) -> bool:
        """True if a rescue has bound the topic, and has not filled it. This also holds during a second rescue."""
        return bool(self.topic.get("rescued")) and self.get("status", "restore").get("state") in ("Awaited", "Running")

    @property
    def is_finished(self) -> bool:
        """True if the rescue has ended, and the store is Ready or only at a limit. A full store stays full."""
        ready = self.find_condition("Ready")
        is_ready = ready.get("status") == "True" or ready.get("reason") in select(Mark.LIMIT)
        return is_ready and not self.get("status", "rescue")

    @property
    def request(self) -> RescueRequest | None:
        """The annotation of either way, unless it is left over from a finished or cancelled rescue."""
        request = RescueRequest.parse(self.get("metadata", "annotations")) or self.move_request
        left = self.get("status", "rescue").get("topicId"), self.move and self.move.from_topic_id
        is_current = request and not request.is_cancelling and request.topic_id in (self.topic.get("id"), *left)
        return request if is_current else None

    @property
    def move_request(self) -> RescueRequest | None:
        """The annotation of a move, also of a finished one."""
        return RescueRequest.parse(self.get("metadata", "annotations"), MOVE_ANNOTATION)

    @property
    def is_in_place(self) -> bool:
        """True if a rescue in place is unfinished."""
        return self.has_switched or bool(self.request and self.request.run)

    @property
    def own_spec(self) -> Manifest:
        """The spec without the changes that a command can still take back."""
        undo = {}
        if self.request and self.request.topic_id == self.topic["id"]:
            undo = self.request.undo
        elif self.move_request:  # these fields end with their move
            topic = self.move_request.undo.get("topic") or {}
            undo = {"topic": {name: topic[name] for name in ("allowDataLoss", "moveFrom") if name in topic}}
        return apply_patch(self.manifest["spec"], undo)

    @property
    def premises(self) -> tuple[object, ...]:
        """The facts on which a plan rests."""
        spec = self.own_spec
        return self.topic["id"], spec["kafka"], spec.get("topic"), self.wanted_key, self.request, self.is_switching

    def has_verified(self, saved: Header) -> bool:
        """Return whether an earlier command has verified this rescue's file. A switch always follows a verification."""
        return self.has_switched or (self.request is not None and self.request.content == describe_content(saved))

    def find_condition(self, kind: str) -> Manifest:
        """Return a condition; empty unless the operator has written it for the present spec."""
        condition = find_condition(self.manifest, kind)
        return condition if condition.get("observedGeneration") == self.manifest["metadata"]["generation"] else {}
