"""The part of a move up to the switch. After any failure, the old store gets its writes back."""

from functools import partial

from msgspec import structs

from sharedlogkv.api.topic_move import Step
from sharedlogkv_operator.core.children.diff import Child, is_outdated, plan_apply
from sharedlogkv_operator.core.children.second_deployment import build_second_deployment, name_second_deployment
from sharedlogkv_operator.core.errors import KubeRefused, MoveBlocked, ReplicaRefused, ReplicaUnreachable
from sharedlogkv_operator.core.model.conditions import FALSE, parse_conditions
from sharedlogkv_operator.core.move import pods
from sharedlogkv_operator.core.move.request import (
    TopicMoveRequest,
    choose_topic,
    count_automatic_rescue,
    count_failure,
    draft_move,
    is_backing_off,
    require_bound_cluster,
    require_movable,
)
from sharedlogkv_operator.core.move.target import build_target
from sharedlogkv_operator.core.status.previous import Previous
from sharedlogkv_operator.core.topic.rescue import is_hold_requested
from sharedlogkv_operator.reconcile.children import name_owner
from sharedlogkv_operator.reconcile.move.after_switch import open_new_topic
from sharedlogkv_operator.reconcile.move.run import MoveRun, delete_second_deployment


async def advance_move(run: MoveRun, request: TopicMoveRequest) -> None:
    """Take all steps that are possible now. Raises `MoveBlocked` or `ReplicaUnreachable`; see `record_failure`."""
    require_movable(run.resource, request, bound_servers=run.bound_servers)
    if run.move.step is not Step.COPYING and not (await _may_begin(run, request) and await _prepare(run, request)):
        return
    new = await run.observe_new()
    source = None if run.old.successor else _choose_source(run, request)
    leader = None if new is None else pods.find_prepared_leader(run.resource, new)
    if new is None or leader is None or source is None:
        await _resume_old_store(run)
        await run.save(problem=None)
        return
    if run.move.step is not Step.COPYING:
        keys = run.old.statuses[source.pod].store.keys
        await run.save(step=Step.COPYING, problem=None, keys=keys, stop_time=run.now)
    address = run.old.addresses[source.pod]
    if not pods.have_stopped(run.old, source):
        await run.tell_old(partial(run.parts.client.set_writes, stops=True))
    if pods.have_stopped(run.old, source) and (content := await run.copy(address, new.addresses[leader])):
        await _switch(run, request, source, content)
        await open_new_topic(run, new)


async def cancel(run: MoveRun) -> None:
    """End the move, unless its switch is in doubt. The new topic stays."""
    if await _resume_old_store(run):
        await delete_second_deployment(run.parts.kube, run.resource, run.move.topic_id)
        await run.save(step=Step.CANCELLED, problem=None, stop_time=run.move.stop_time and run.now)
    elif not run.has_left and pods.find_writer(run.old) is None:
        await run.save(problem="it can't be cancelled before the old topic answers, which may have recorded the switch")


async def record_failure(run: MoveRun, problem: str) -> None:
    """Record a problem, and give the writes back."""
    if run.move.step in (Step.COPYING, Step.SWITCHING) and run.move.problem is None:
        run.move = count_failure(run.move, generation=run.resource.identity.generation, now=run.now)
    await run.save(problem=problem)
    await run.observe_old()
    await _resume_old_store(run)


async def _may_begin(run: MoveRun, request: TopicMoveRequest) -> bool:
    """Return True if the last attempt has ended, and its pause is over."""
    if not await _resume_old_store(run):
        # If the old topic stays away, no replica will tell whether it has the record. The status then decides.
        source = None if run.old.successor else _choose_source(run, request)
        return source is not None and not source.is_recorded
    return not is_backing_off(run.move, generation=run.resource.identity.generation, now=run.now)


async def _prepare(run: MoveRun, request: TopicMoveRequest) -> bool:
    """Provide the new topic and its Deployment. Return False if the spec names the bound topic after all."""
    resource, topic, successor = run.resource, run.parts.topic, run.old.successor
    found = await topic.identify(build_target(resource, request.topic))
    require_bound_cluster(resource, request, found.cluster_id)
    name = choose_topic(resource, request, run.move, found)
    if name != run.move.topic and resource.is_moving:
        await cancel(run)
    if name is None or (name != run.move.topic and run.resource.is_moving):
        return False
    if name != run.move.topic:
        run.move = draft_move(run.resource, name)
    if successor is None:
        _choose_source(run, request)  # Nothing is created for a move that can't succeed.
    elif name != successor.topic:
        raise MoveBlocked(f"the store has left for {successor} already; name that topic in the spec")
    key = None if resource.spec.encryption is None else resource.spec.encryption.key
    own_id = run.move.topic_id if key == run.move.encryption_key else None  # A topic keeps its first encryption.
    used_id = successor.topic_id if successor else own_id
    is_used = used_id is not None and (found.id == used_id or name != request.topic)
    times = run.move.automatic_rescue_times if is_used else count_automatic_rescue(run.move, request, now=run.now)
    binding = await topic.provide_successor(resource, name, used_id=used_id, must_exist=successor is not None)
    if binding.id != run.move.topic_id:
        await delete_second_deployment(run.parts.kube, resource, run.move.topic_id)
        run.move = structs.replace(run.move, topic_id=binding.id, is_topic_created=binding.is_created)
    await run.save(automatic_rescue_times=times, encryption_key=key)
    await _apply_second_deployment(run)
    return True


async def _apply_second_deployment(run: MoveRun) -> None:
    """Start the new pods with the image that works in the old ones. The operator's own image may have failed."""
    kube, identity, old = run.parts.kube, run.resource.identity, run.old
    best = pods.find_best_copy(old)
    image = next((pod.image for pod in old.pods if pod.name == best), str(old.template_image))
    target, owner = run.parts.memory.resize(run.target, old), await name_owner(kube, identity)
    wanted = build_second_deployment(target, owner=owner, image=image, replicas=old.wanted)
    name = name_second_deployment(identity, run.successor.topic_id)
    live = await kube.get_child("Deployment", identity.namespace, name)
    if not is_outdated(identity, Child("Deployment", wanted, live)):
        return
    try:
        change = plan_apply(wanted, live, dry_run=await kube.dry_run_child(wanted))
        await kube.apply_child(change.manifest or wanted)
    except KubeRefused as error:
        raise MoveBlocked(f"{error}. {pods.advise_rescue_in_place(run.resource)}") from error


async def _switch(run: MoveRun, request: TopicMoveRequest, source: pods.Source, content: str) -> None:
    """Decide the switch to a verified copy."""
    if not source.is_fenced:  # A pod may have started during the copy, and may have written.
        await run.observe_old()
        best = _choose_source(run, request)
        if (
            best is None
            or not pods.have_stopped(run.old, best)
            or await run.read_content(run.old.addresses[best.pod]) != content
        ):
            raise MoveBlocked("the old pods have changed during the copy")
        source = best
    keys = run.old.statuses[source.pod].store.keys
    step = Step.SWITCHING if source.is_recorded else Step.SWITCHED
    await run.save(step=step, content_hash=content, keys=keys, copied_keys=keys)
    if source.is_recorded:
        await _record_switch(run, source.pod)


async def _record_switch(run: MoveRun, pod: str) -> None:
    address, login = run.old.addresses[pod], await run.read_login()
    await run.parts.client.leave(
        address, login, successor=run.successor, content=run.move.content_hash, is_decided=False
    )


async def _resume_old_store(run: MoveRun) -> bool:
    """Give the old store its writes back, and return to `PREPARING`. Return False while the switch is in doubt.

    | step | order |
    |---|---|
    | Copying; Switched, if a person has deleted the new pods | write the status, then resume |
    | Switching, with a leader | resume, then write the status once the leader shows that it has no record |
    | Switching, Leaderless | repeat the switch; only if it is refused, write the status and resume |
    """
    run.parts.copies.pop(run.resource.identity.key, None)
    is_leaderless_switch = (
        run.move.step is Step.SWITCHING and run.move.content_hash is not None and run.old.leadership is None
    )
    if is_leaderless_switch and not await _is_switch_refused(run):
        return False
    if is_leaderless_switch or run.move.step in (Step.COPYING, Step.SWITCHED):
        await run.save(step=Step.PREPARING, copied_keys=None)  # first, so that no delayed write decides a switch
    is_stopped = run.move.stop_time is not None and any(each.are_writes_stopped for each in run.old.statuses.values())
    if run.move.step is Step.SWITCHING or (is_stopped and not is_hold_requested(run.resource)):
        await run.tell_old(partial(run.parts.client.set_writes, stops=False))
    if run.has_left and await run.observe_new() is not None:
        return False
    if run.move.step is Step.SWITCHING and (run.old.successor or pods.is_switch_ruled_out(run.old)):
        await run.save(step=Step.PREPARING, copied_keys=None)
    return run.move.step is not Step.SWITCHING


async def _is_switch_refused(run: MoveRun) -> bool:
    """Repeat the switch of a Leaderless store. Nothing would keep a resumed replica from overtaking its record."""
    if (writer := pods.find_writer(run.old)) is None:
        return bool(run.old.successor) or pods.is_switch_ruled_out(run.old)
    try:
        await _record_switch(run, writer)
    except ReplicaUnreachable as error:
        return isinstance(error, ReplicaRefused)
    return False


def _choose_source(run: MoveRun, request: TopicMoveRequest) -> pods.Source | None:
    previous = Previous(parse_conditions(run.resource.raw), run.resource.identity.generation, run.now)
    seconds = previous.seconds_in("LeaderElected", FALSE)
    return pods.choose_source(run.resource, run.old, is_explicit=request.is_explicit, no_leader_seconds=seconds)
