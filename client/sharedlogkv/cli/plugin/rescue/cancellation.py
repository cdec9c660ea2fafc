"""`--cancel`: takes back the request of either way, and resumes the writes. It leaves nothing that blocks a rescue."""

from sharedlogkv.cli.plugin.rescue.cluster import RescuedStore
from sharedlogkv.cli.plugin.rescue.plan import refuse
from sharedlogkv.cli.terminal import streams


async def cancel(store: RescuedStore) -> None:
    """End a rescue before its switch. This needs no operator."""
    topic_id = store.resource.manifest.get("status", {}).get("topic", {}).get("id")
    if not topic_id:
        raise refuse("the store has never had a topic, so it has no rescue")
    async for now in store.read_for_update():
        if now.has_switched or now.awaits_data or now.is_switching or now.topic["id"] != topic_id:
            raise refuse("the store has its new topic, so it is too late to cancel; finish the rescue without --cancel")
        if await store.write(now, None, {}):
            break
    has_stopped_writes = now.is_in_place
    async for now in store.poll("the writes to resume, which needs Kafka", store.arguments.timeout_seconds):
        if now.request or now.is_switching or now.topic["id"] != topic_id:
            raise refuse("a rescue has gone on meanwhile; follow it without --cancel")
        if now.move and now.is_move_wanted and not has_stopped_writes:
            raise refuse("the manifest requests this move, by topic.moveFrom or topic.onLoss; revert that in git")
        seen = await store.ask("/writes/resume")
        stopped = seen.list_pods_without(writes="Accepted")
        if not any(each.pod in stopped and each.follows_log for each in seen.copies):  # the others can't resume
            for pod in sorted({*stopped, *seen.silent}):
                streams.note(f"warning: {pod} may still refuse writes; repeat --cancel once it reads its topic")
            return
