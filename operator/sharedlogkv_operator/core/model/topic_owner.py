"""The owner of a topic, as the replicas have read it in the log.

Only a replica that has read the whole log knows the owner. The replica's `core/leadership/ownership.py` explains the
rules.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from sharedlogkv.api import names
from sharedlogkv.api.status import ReplicaStatus
from sharedlogkv_operator.core import constants


@dataclass(frozen=True, slots=True)
class TopicOwner:
    """The owner of a topic, from the point of view of one resource.

    Attributes:
        name: the owner; None if the log names none.
        store_id: id of the store; None if the log names no owner.
        resource: the name that this resource has as an owner.
        is_ours: True if the topic belongs to this resource and is no copy.
    """

    name: str | None
    store_id: str | None
    resource: str
    is_ours: bool

    @property
    def refusal(self) -> str | None:
        """The reason why replicas of this resource write nothing to the topic, and the remedy; None if they write."""
        if self.name is None or self.is_ours:
            return None
        problem = f"belongs to {self.name}" if self.name != self.resource else "is a copy, and may lack the last writes"
        _, namespace, name = self.resource.split("/")
        options = f"--namespace {namespace} --field-manager {names.PLUGIN_MANAGER}"
        command = f"kubectl annotate slkv {name} {options} {constants.TAKE_OVER_ANNOTATION}={self.store_id}"
        return (
            f"the topic {problem}, so nothing is written to it. To use it for this resource, first stop the other "
            f"store and each program that copies the topic. Then run: {command}"
        )


def find_topic_owner(statuses: Iterable[ReplicaStatus], *, owner: str, topic_id: str) -> TopicOwner | None:
    """Return the owner of the topic. Return None if no replica knows it, or if the reports differ.

    Reports differ for a moment after a take-over, until all replicas have read its record.

    Args:
        statuses: the replicas' answers. Only those that have read the whole log count.
        owner: this resource's name as a topic owner, from `constants.name_owner`.
        topic_id: id of the topic.
    """
    different = {status.ownership for status in statuses if status.ownership is not None}
    if len(different) != 1:
        return None
    (report,) = different
    return TopicOwner(
        report.owner, report.store_id, resource=owner, is_ours=(report.owner, report.topic_id) == (owner, topic_id)
    )
