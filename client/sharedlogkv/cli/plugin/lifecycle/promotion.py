"""The rules of `kubectl slkv promote`. Of two commands for different pods, the earlier one wins."""

from collections.abc import Sequence

from sharedlogkv.api.names import TRANSFER_ANNOTATION
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.discovery import RESOURCE
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.lifecycle.operation import Done, Patch, Pending
from sharedlogkv.cli.plugin.lifecycle.state import StoreState


class NotPromoted(CommandFailed):
    """The request has ended, and the pod does not lead."""

    def __init__(self, pod: str, leader: str | None) -> None:
        super().__init__(f"{pod} does not lead; the leader is {leader or 'unknown'}", ExitStatus.CONDITION_FAILED)
        self._pod = pod

    def explain(self, events: Sequence[Manifest]) -> CommandFailed:
        """Return this error with the operator's last event about the request."""
        reasons = ("LeaderTransferred", "LeaderTransferFailed")
        results = [each for each in events if each.get("reason") in reasons]
        own = [
            each
            for each in results
            if each["message"].removeprefix(f"{TRANSFER_ANNOTATION}=").startswith(f"{self._pod} ")
        ]
        last = max(own, key=lambda event: event["lastTimestamp"], default=None)
        is_failure = last is not None and last["reason"] == "LeaderTransferFailed"
        cause = last["message"] if last and is_failure else "another request or an election has followed"
        return CommandFailed(f"{self} ({cause})", self.status)


class Promote:
    """Makes `pod` the leader, or else a follower. See `Operation`."""

    def __init__(self, before: StoreState, *, pod: str | None) -> None:
        _require_election(before)
        if pod:
            self._pod = _find_pod(before, pod)
        else:  # Join a transfer in progress.
            self._pod = before.annotations.get(TRANSFER_ANNOTATION) or _choose_follower(before)

    def plan(self, state: StoreState) -> Patch | None:
        """Also ask for a pod that seems to lead, because the status may be outdated."""
        _require_election(state)
        if (requested := state.annotations.get(TRANSFER_ANNOTATION)) == self._pod:
            return None
        if requested:
            raise state.build_refusal(f"is moving its leader to {requested}; try again when the operator has done this")
        return Patch(RESOURCE, state.resource, {"metadata": {"annotations": {TRANSFER_ANNOTATION: self._pod}}})

    def judge(self, state: StoreState) -> Pending | Done:
        """Wait for the removal of the annotation. The operator writes the status and the event before it."""
        _require_election(state)
        if state.annotations.get(TRANSFER_ANNOTATION) == self._pod:
            return Pending(f"waiting for the operator to make {self._pod} the leader", awaits_operator=True)
        if state.leader != self._pod:
            raise NotPromoted(self._pod, state.leader)
        return Done(f"{self._pod} leads {state.name}, term {state.status['leader']['term']}")


def _require_election(state: StoreState) -> None:
    if not state.needs_leader:
        raise state.build_refusal(f"has no leader, because its writeMode is {state.resource['spec']['writeMode']}")
    state.require_no_last_copy()
    if state.is_suspended:
        raise state.build_refusal("is suspended, and has no leader; `kubectl slkv resume` starts it")
    state.require_unpaused()


def _find_pod(state: StoreState, text: str) -> str:
    found = [name for name in state.ready_pods if f"-{name}".endswith(f"-{text}")]
    if len(found) != 1:
        raise state.build_refusal(f"has no ready pod {text}; ready are: {', '.join(state.ready_pods) or 'none'}")
    return found[0]


def _choose_follower(state: StoreState) -> str:
    """Return the youngest follower, which outlasts a rollout in progress."""
    followers = [name for name in state.ready_pods if name != state.leader]
    if not followers:
        raise state.build_refusal("has no ready follower; a transfer needs two ready replicas")
    return followers[-1]
