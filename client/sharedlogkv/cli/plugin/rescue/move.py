"""The usual way: the command sets the fields of the spec, and follows the operator's move (ADR 60)."""

import json
import math
import time

from sharedlogkv.cli.backup.age_keys import AgeKeys
from sharedlogkv.cli.backup.summary import Summary
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.report import describe_move
from sharedlogkv.cli.plugin.rescue.cancellation import cancel
from sharedlogkv.cli.plugin.rescue.cluster import RescuedStore
from sharedlogkv.cli.plugin.rescue.patches import apply_patch, build_patch
from sharedlogkv.cli.plugin.rescue.plan import RescuePlan, refuse
from sharedlogkv.cli.plugin.rescue.progress import Progress
from sharedlogkv.cli.plugin.rescue.saving import save_best_copy, save_despite_rollout
from sharedlogkv.cli.terminal import streams


async def request_move(store: RescuedStore, planned: Progress, plan: RescuePlan, keys: AgeKeys) -> Summary:
    """Save the file while the writes go on, and set the fields in one patch."""
    if mistake := await store.find_mistake(planned, plan.patch):
        raise mistake
    saved = await save_despite_rollout(save_best_copy, store, plan, keys)
    await store.take_over(planned, plan.request, plan.patch)
    return saved


async def follow_move(store: RescuedStore, topic_id: str) -> Progress:
    """Note each step until the store has left the topic with this id, and return the resource."""
    streams.note("following the move; if this command ends early, repeat it, or use --cancel")
    limits, shown = store.arguments, set[str]()
    advanced = untroubled = time.monotonic()
    async for now in store.poll("the move", math.inf):
        if now.is_in_place and not now.is_switching:
            raise refuse("another command has taken this rescue over")
        if now.topic["id"] != topic_id and not now.move:
            break
        if now.topic["id"] == topic_id and not now.is_switching:
            await _require_request(store, now)
        move = now.move if now.is_switching or now.find_condition("Ready") else None
        if (line := describe_move(move) if move else "waiting for the operator") not in shown:
            streams.note(line)
            shown.add(line)
            advanced = time.monotonic()
        if not (problem := move and move.problem):
            untroubled = time.monotonic()
        if time.monotonic() > min(untroubled + limits.timeout_seconds, advanced + limits.wait_seconds):
            cause = problem or "nothing advances; check that the operator runs, and is not paused for this store"
            state = "the move is unfinished" if now.is_switching else "the store keeps its pods and its topic"
            advice = "The operator keeps trying; repeat the command to follow it, or use --cancel before the switch"
            raise CommandFailed(f"{state}: {cause.removesuffix('.')}. {advice}", ExitStatus.UNAVAILABLE)
    return now


async def remove_request(store: RescuedStore) -> None:
    """Remove the annotation of a finished move, and the `allowDataLoss` and `moveFrom` that a command has set.

    Flux applies a manifest only if a value differs. So the commit of `moveFrom` makes it own the new name too.
    """
    async for now in store.read_for_update():
        if now.request or not now.move_request or await store.write(now, None, {}):
            return


async def _require_request(store: RescuedStore, now: Progress) -> None:
    spec, changes = now.get("spec"), now.request.changes if now.request else {}
    if reverted := build_patch(spec, apply_patch(spec, changes)):
        await cancel(store)  # Half of the change might name a topic or a Kafka that the user did not choose.
        problem = f"a tool has reverted {json.dumps(reverted)}, so the move is cancelled"
        raise refuse(f"{problem}; the change belongs in git: put {json.dumps(changes)} into the spec of your manifest")
    if not (now.move or now.is_move_wanted):
        raise refuse("the move was cancelled, by --cancel or by a change of the spec")
