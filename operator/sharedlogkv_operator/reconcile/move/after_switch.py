"""The part of a move after the switch. It needs only the second Deployment, and goes on whatever the spec says."""

from functools import partial

from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.topic_move import Step
from sharedlogkv_operator.core.errors import MoveBlocked, ReplicaUnreachable
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.move import pods
from sharedlogkv_operator.core.move.target import bind_target
from sharedlogkv_operator.core.topic.last_copy import find_hold
from sharedlogkv_operator.reconcile.move.run import MoveRun


def is_switched(run: MoveRun, new: Replicas) -> bool:
    """Return True if the switch is decided. The status may not say so yet, or may have been lost."""
    return run.move.step is Step.SWITCHED or run.has_left or pods.is_open(new)


async def open_new_topic(run: MoveRun, new: Replicas) -> None:
    """Open the new replicas, and bind their topic once one of them is Ready."""
    if pods.is_open(new) and new.ready:
        run.resource = bind_target(run.resource, run.move, new, former_servers=run.bound_servers)
        await run.save(step=Step.REPLACING, problem=None)
        return
    problem = None
    if not pods.is_open(new):
        try:
            if run.move.step is Step.SWITCHED:
                await _tell_switch(run)
            await _finish_restore(run, new)
        except (MoveBlocked, ReplicaUnreachable) as error:
            problem = str(error)
    await run.save(step=Step.SWITCHED, problem=problem)


async def _tell_switch(run: MoveRun) -> None:
    """Tell the old replicas of a switch that their log may lack. Otherwise they would serve if it came back."""
    await run.tell_old(partial(run.parts.client.leave, successor=run.successor, content=None, is_decided=True))
    untold = [*run.old.silent_pods, *(pod for pod, status in run.old.statuses.items() if not status.successor)]
    is_harmless = find_hold(run.resource) is Reason.TOPIC_LOST or run.old.is_switch_recorded
    if untold and not is_harmless:
        raise MoveBlocked(f"{untold[0]} has not heard of the switch; if its node is lost, delete the pod by force")


async def _finish_restore(run: MoveRun, new: Replicas) -> None:
    """Open the copy. A delayed request of an earlier attempt may have cleared it, and then it is made again."""
    if (leader := pods.find_writer(new) or pods.find_prepared_leader(run.resource, new)) is None:
        return
    content, address = run.move.content_hash, new.addresses[leader]
    if content is None or await run.read_content(address) != content:
        await run.observe_old()
        if (source := pods.find_best_copy(run.old, has_left=True)) is None:
            raise MoveBlocked("the copy is incomplete, and no old replica with the data answers")
        if (copied := await run.copy(run.old.addresses[source], address)) is None:
            return
        content = content or copied
    await run.parts.client.open_copy(address, await run.read_login(), content=content)
