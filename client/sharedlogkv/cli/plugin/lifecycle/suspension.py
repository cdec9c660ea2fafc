"""The rules of `kubectl slkv suspend` and `resume`. Of two opposite commands, the later one wins."""

from typing import Final

from sharedlogkv.api.reasons import Mark, select
from sharedlogkv.cli.plugin.discovery import RESOURCE
from sharedlogkv.cli.plugin.lifecycle.operation import Done, Patch, Pending
from sharedlogkv.cli.plugin.lifecycle.state import StoreState
from sharedlogkv.cli.plugin.report import is_reconciled
from sharedlogkv.cli.terminal.text import format_count

_UNANSWERED: Final = Pending("waiting for the operator", awaits_operator=True)
_START_FAILURES: Final = select(Mark.NO_START)
"""With another reason of `Stalled`, the replicas may still start."""


class Suspend:
    """Stops all replicas. See `Operation`."""

    def plan(self, state: StoreState) -> Patch | None:
        """Refuse to end the last copy. The operator checks this again before it stops a pod."""
        state.require_no_last_copy()
        if not state.is_suspended:
            state.require_reachable_topic(override="set spec.suspend to true")
        return _build_patch(state, suspend=True)

    def judge(self, state: StoreState) -> Pending | Done:
        """Also wait for terminating pods, which may still write."""
        _require_request(state, suspend=True)
        if not is_reconciled(state.resource):
            return _UNANSWERED
        if state.wanted:
            state.require_no_last_copy()
            return _await_scaling(state)
        if state.pods:
            return Pending(f"{format_count(len(state.pods), 'pod')} left")
        return Done(f"{state.name} is suspended; its data stays in the topic")


class Resume:
    """Starts the replicas. See `Operation`."""

    def plan(self, state: StoreState) -> Patch | None:
        """Accept a store with the last copy, because this takes back a suspension that the operator holds."""
        return _build_patch(state, suspend=False)

    def judge(self, state: StoreState) -> Pending | Done:
        """Also wait for the status, so that the next command finds the leader."""
        _require_request(state, suspend=False)
        if not is_reconciled(state.resource):
            return _UNANSWERED
        if not state.wanted:
            return _await_scaling(state)
        ready = min(len(state.ready_pods), state.status.get("readyReplicas", 0))
        if ready >= state.wanted and (not state.needs_leader or state.leader in state.ready_pods):
            return Done(f"{state.name} runs, and has {format_count(ready, 'ready replica')}")
        if state.find_stall() in _START_FAILURES:
            raise state.build_stall_failure()
        if ready >= state.wanted:
            return Pending("waiting for a leader")
        return Pending(f"{ready} of {state.wanted} replicas ready{state.describe_trouble()}")


def _build_patch(state: StoreState, *, suspend: bool) -> Patch | None:
    if state.is_suspended == suspend:
        return None
    state.require_unpaused()
    return Patch(RESOURCE, state.resource, {"spec": {"suspend": suspend}})


def _require_request(state: StoreState, *, suspend: bool) -> None:
    if state.is_suspended != suspend:
        change = "resumed" if suspend else "suspended"
        raise state.build_refusal(f"was {change} meanwhile, by another command or by a tool such as Argo CD")


def _await_scaling(state: StoreState) -> Pending:
    """Judge a store after a pass of the operator that has not scaled the Deployment."""
    state.require_unpaused()
    if state.find_stall():
        raise state.build_stall_failure()
    return Pending(f"the operator has not scaled the Deployment ({state.describe_condition('Ready')})")
