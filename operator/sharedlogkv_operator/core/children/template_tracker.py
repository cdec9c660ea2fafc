"""Tells a change of a Deployment's pod template from other changes, such as scaling.

Each change raises the Deployment's generation. Until the Deployment controller has seen it, the status counts the pods
of the previous generation as up to date. These counts are still right if the template is the same.
"""

from dataclasses import replace

from sharedlogkv_operator.core.children.manifests import compute_digest
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.pods import DeploymentView, PendingChange, view_deployment


class TemplateTracker:
    """Remembers the pod template that the status of each Deployment describes."""

    def __init__(self) -> None:
        self._digests: dict[tuple[str, str], str | None] = {}  # None after a change of the template

    def view(self, deployment: JsonObject) -> DeploymentView:
        """Return the progress of the Deployment, with the kind of its pending change."""
        metadata, view = get_object(deployment, "metadata"), view_deployment(deployment)
        key = str(metadata["namespace"]), str(metadata["name"])
        digest = compute_digest(get_object(deployment, "spec", "template"))
        if view.is_observed:
            self._digests[key] = digest
            return view
        if key not in self._digests:
            return replace(view, pending_change=PendingChange.UNKNOWN)
        if self._digests[key] == digest:
            return replace(view, pending_change=PendingChange.OTHER)
        self._digests[key] = None
        return replace(view, pending_change=PendingChange.TEMPLATE)

    def forget(self, namespace: str, name: str) -> None:
        """Drop the template of a store that no longer exists."""
        self._digests.pop((namespace, name), None)
