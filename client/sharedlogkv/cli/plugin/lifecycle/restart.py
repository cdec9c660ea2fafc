"""The rules of `kubectl slkv restart`.

It sets the annotation of `kubectl rollout restart` in the Deployment, and leaves the resource alone. So Argo CD sees no
drift, a store that waits for an upgrade keeps its image, and no operator is needed.
"""

from datetime import datetime
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv.cli.errors import ExitStatus
from sharedlogkv.cli.plugin.lifecycle.operation import Done, Patch, Pending
from sharedlogkv.cli.plugin.lifecycle.state import StoreState
from sharedlogkv.cli.terminal.text import format_count

ANNOTATION: Final = "kubectl.kubernetes.io/restartedAt"


class Restart:
    """Replaces all pods that are older than the command. See `Operation`."""

    def __init__(self, before: StoreState, *, now: datetime) -> None:
        self._before = before
        self._now = now
        self._is_needless = before.is_suspended and not before.pods

    def plan(self, state: StoreState) -> Patch | None:
        """Join a restart that was requested after `before`, because it replaces the same pods."""
        if self._is_needless:
            return None
        state.require_unpaused()
        _require_possible_rollout(state)
        if _read_annotation(state) != _read_annotation(self._before):
            return None
        unavailable = state.deployment["spec"]["strategy"].get("rollingUpdate", {}).get("maxUnavailable")
        stops_first = unavailable not in (0, "0%")
        if stops_first:
            state.require_reachable_topic(override="use `kubectl rollout restart`")
        changes = {"spec": {"template": {"metadata": {"annotations": {ANNOTATION: self._now.isoformat()}}}}}
        return Patch("deployment", state.deployment, changes, stops_pods_unchecked=stops_first)

    def judge(self, state: StoreState) -> Pending | Done:
        """Follow the latest rollout, which may have replaced the requested one."""
        if self._is_needless:
            return Done(f"{state.name} is suspended, and has no pod to restart")
        _require_possible_rollout(state)
        if (latest := _read_annotation(state)) == _read_annotation(self._before):
            raise state.build_refusal(f"was not restarted: `kubectl rollout undo` or its spec has reset {ANNOTATION}")
        status, pods = state.deployment.get("status", {}), [pod["metadata"] for pod in state.pods]
        old = {pod["name"] for pod in pods if pod.get("annotations", {}).get(ANNOTATION) != latest}
        ready = len(set(state.ready_pods) - old)
        if status.get("observedGeneration") == state.deployment["metadata"]["generation"]:
            if not old and 0 < state.wanted == ready == len(state.pods) == status.get("updatedReplicas"):
                return Done(f"{state.name} is restarted, and has {format_count(ready, 'ready replica')}")
            # Both must hold: the stall may be older than the restart, and a long replay also misses the deadline.
            is_overdue = any(each.get("reason") == "ProgressDeadlineExceeded" for each in status.get("conditions", ()))
            if is_overdue and state.find_stall() in (Reason.ROLLOUT_STALLED, Reason.MEMORY_TOO_LOW):
                raise state.build_stall_failure()
        counts = f"{min(ready, state.wanted)} of {state.wanted} new pods ready, {len(old)} old left"
        return Pending(counts + state.describe_trouble())


def _require_possible_rollout(state: StoreState) -> None:
    state.require_no_last_copy()
    if state.is_suspended:
        raise state.build_refusal("is being suspended; `kubectl slkv resume` starts new pods")
    if not state.deployment:
        raise state.build_refusal("has no Deployment; `kubectl slkv status` says why", ExitStatus.UNAVAILABLE)
    if state.deployment["spec"].get("paused"):
        raise state.build_refusal("has a paused Deployment; `kubectl rollout resume` ends the pause")
    if not state.wanted and state.find_stall():  # The operator will start no pod.
        raise state.build_stall_failure()


def _read_annotation(state: StoreState) -> object:
    return state.deployment["spec"]["template"]["metadata"].get("annotations", {}).get(ANNOTATION)
