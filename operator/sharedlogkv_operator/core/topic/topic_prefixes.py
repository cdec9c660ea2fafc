"""Decides which topics the stores of a namespace may use."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.resource import Resource

PLACEHOLDER: Final = "{namespace}"

TOPIC_PREFIX: Final = re.compile(r"([-._A-Za-z0-9]|\{namespace\}[._])*")
"""The placeholder needs a separator that no namespace contains. Otherwise `shop` would get the topics of `shop-eu`."""


@dataclass(frozen=True, slots=True)
class TopicPrefixes:
    """The allowed beginnings of topic names. The empty prefix allows every topic.

    Attributes:
        common: the prefixes of every namespace.
        extra: further prefixes, by namespace.
    """

    common: Sequence[str]
    extra: Mapping[str, Sequence[str]]

    def allows(self, namespace: str, topic: str) -> bool:
        """Return True if the stores of the namespace may use the topic."""
        return topic.startswith(self._expand(namespace))

    def allows_store(self, resource: Resource) -> bool:
        """Return True if the store may use its topic: by a prefix of its namespace, or because it is exempt."""
        is_exempt = resource.binding is not None and resource.binding.exempt_from_prefixes
        return is_exempt or self.allows(resource.identity.namespace, resource.spec.topic.name)

    def find_refusal(self, resource: Resource) -> Finding | None:
        """Return the reason why the resource may not use its topic; None if it may."""
        namespace, topic = resource.identity.namespace, resource.spec.topic.name
        if self.allows_store(resource):
            return None
        allowed = ", ".join(f'"{prefix}"' for prefix in self._expand(namespace)) or "none"
        return Finding(
            Reason.TOPIC_NOT_ALLOWED,
            f"namespace {namespace} may not use topic {topic}; its topic prefixes are: {allowed}. Create the store "
            f'with another topic.name, or have an administrator add {{"{namespace}": ["{topic}"]}} to the chart value '
            f"extraTopicPrefixes (the operator's variable SLKV_OPERATOR_EXTRA_TOPIC_PREFIXES).",
        )

    def _expand(self, namespace: str) -> tuple[str, ...]:
        prefixes = (*self.common, *self.extra.get(namespace, ()))
        return tuple(prefix.replace(PLACEHOLDER, namespace) for prefix in prefixes)
