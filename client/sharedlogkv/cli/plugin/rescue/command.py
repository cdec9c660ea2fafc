"""Shows the plan of a rescue, asks, and carries it out."""

import json

from sharedlogkv.api.names import Feature
from sharedlogkv.cli import plain_data, results
from sharedlogkv.cli.options.rescue import RescueArguments
from sharedlogkv.cli.plans.question import require_consent
from sharedlogkv.cli.plugin.discovery import find_store
from sharedlogkv.cli.plugin.rescue import in_place, move, screen
from sharedlogkv.cli.plugin.rescue.cancellation import cancel
from sharedlogkv.cli.plugin.rescue.cluster import RescuedStore
from sharedlogkv.cli.plugin.rescue.encryption import list_key_secrets, plan_encryption
from sharedlogkv.cli.plugin.rescue.file_key import provide_keys, read_keys
from sharedlogkv.cli.plugin.rescue.files import find_file, verify_earlier_file
from sharedlogkv.cli.plugin.rescue.observation import Observation, refuse_risks
from sharedlogkv.cli.plugin.rescue.plan import RescuePlan, build_plan, needs_rescue, plan_following
from sharedlogkv.cli.plugin.rescue.progress import Progress
from sharedlogkv.cli.terminal import streams


async def rescue_store(arguments: RescueArguments) -> None:
    """Run `kubectl slkv rescue`."""
    resource = await find_store(arguments)
    async with resource.load_credentials(arguments) as credentials:
        store = RescuedStore(resource, credentials, arguments)
        await (_cancel(store) if arguments.cancel else _rescue(store))


async def _cancel(store: RescuedStore) -> None:
    await cancel(store)
    if (request := Progress(store.resource.manifest).request) and request.file_secret:
        streams.note(f"any file of the rescue is encrypted; delete the Secret {request.file_secret} with it")
    results.show(
        store.arguments, ["the store keeps its topic, and no rescue stops its writes"], {"result": "Cancelled"}
    )


async def _rescue(store: RescuedStore) -> None:
    arguments, seen, progress = store.arguments, await store.observe(), await store.read()
    if not arguments.dry_run:
        await move.remove_request(store)  # an earlier command may have ended before its move
    if (plan := await _plan(store, progress, seen)) is None:
        if arguments.file is not None:
            streams.warn_unused("--file", "the store needs no rescue; `kubectl slkv backup` saves its data")
        state = f"the store serves from the topic {progress.topic['name']}, and reports no loss"
        line = f"{state}; to move it, name another --topic or --bootstrap-servers"
        results.show(arguments, [line], {"result": "NotNeeded"})
        return
    _show_plan(arguments, plan, seen)
    if arguments.dry_run:
        return
    refuse_risks(plan.risks, allows_data_loss=arguments.allow_data_loss)
    await _carry_out(store, progress, plan)


async def _plan(store: RescuedStore, progress: Progress, seen: Observation) -> RescuePlan | None:
    arguments = store.arguments
    can_move = not (arguments.in_place or progress.is_in_place or seen.list_pods_lacking(Feature.MOVE))
    if (can_move or progress.is_switching) and (plan := plan_following(progress, arguments)):
        if arguments.file is not None:
            streams.warn_unused("--file", "the move runs already; `kubectl slkv backup` saves the data")
        return plan
    secrets = {name: await store.read_secret(name) for name in list_key_secrets(progress)}
    encryption = plan_encryption(progress, seen, secrets)
    if not needs_rescue(progress, seen, arguments.changes, encryption):
        return None
    mistake = await store.find_mistake(progress, {"topic": {"moveFrom": progress.topic["id"]}})
    can_move = can_move and "unknown field" not in str(mistake)  # an earlier operator's CRD
    file = find_file(progress, arguments.file, encryption)
    plan = build_plan(progress, seen, arguments, file, encryption, is_in_place=not can_move)
    verify_earlier_file(progress, file, await read_keys(store, progress, file))
    return plan


async def _carry_out(store: RescuedStore, progress: Progress, plan: RescuePlan) -> None:
    summary = None
    if plan.source is not None:
        if not store.arguments.yes:
            require_consent(is_input_used=False)
        keys = await provide_keys(store, progress, plan.file)
        if not plan.is_in_place:
            summary = await move.request_move(store, progress, plan, keys)
        else:
            if plan.switches:
                await in_place.Switch(store, plan).run(progress, keys)
            summary = await in_place.restore(store, plan.file, keys)
    moved = {}
    if not plan.is_in_place:
        moved = (await move.follow_move(store, plan.request.topic_id)).get("status", "move")
        await move.remove_request(store)
    if plan.request.changes:
        streams.note(f"put this into the spec of your manifest too: {json.dumps(plan.request.changes)}")
    async for now in store.poll("the condition Ready"):
        if now.is_finished:
            break
    was_plain = progress.get("status", "decrypted")  # The condition outlasts the move that has raised it.
    if plan.encryption.decrypts or (now.find_condition("Decrypted") and not was_plain):
        plain_data.warn_of_copy("the former topic", "the new one")
    for note in (*(summary.warnings if summary else ()), *screen.list_remaining_steps(plan)):
        streams.note(note)
    results.show(store.arguments, *screen.format_result(plan, summary, moved))


def _show_plan(arguments: RescueArguments, plan: RescuePlan, seen: Observation) -> None:
    if arguments.output != "json":
        streams.write_lines(screen.format_plan(plan, seen))
    elif arguments.dry_run:
        streams.write_json({"result": "Planned", **screen.build_plan_json(plan)})
    else:
        for line in filter(None, screen.format_plan(plan, seen)):
            streams.note(line)
