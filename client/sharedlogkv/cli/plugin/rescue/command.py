"""Shows the plan of a rescue, asks, and carries it out."""

import contextlib
import json
import logging
from functools import partial

from sharedlogkv.cli import results
from sharedlogkv.cli.backup.age_keys import AgeKeys
from sharedlogkv.cli.backup.restore import restore_file, verify_file
from sharedlogkv.cli.backup.summary import Summary
from sharedlogkv.cli.options.rescue import RescueArguments
from sharedlogkv.cli.plans.question import require_consent
from sharedlogkv.cli.plugin.discovery import connect_to_pod, connect_to_store, find_store
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.rescue.cluster import RescuedStore
from sharedlogkv.cli.plugin.rescue.encryption import list_key_secrets, plan_encryption, require_encrypted
from sharedlogkv.cli.plugin.rescue.file_key import provide_keys, read_keys
from sharedlogkv.cli.plugin.rescue.files import encrypt_plain_file, find_file, locate, verify_earlier_file
from sharedlogkv.cli.plugin.rescue.observation import Observation, refuse_risks
from sharedlogkv.cli.plugin.rescue.plan import (
    RescuePlan,
    build_plan,
    needs_rescue,
    require_restored,
    require_saved_content,
)
from sharedlogkv.cli.plugin.rescue.progress import Progress
from sharedlogkv.cli.plugin.rescue.screen import build_plan_json, format_plan, list_remaining_steps
from sharedlogkv.cli.plugin.rescue.switch import PlanOutdated, Switch, cancel
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_text, format_count
from sharedlogkv.client.restores import Target


async def rescue_store(arguments: RescueArguments) -> None:
    """Run `kubectl slkv rescue`."""
    resource = await find_store(arguments)
    connectors = partial(connect_to_store, resource, arguments), partial(connect_to_pod, resource, arguments)
    async with resource.load_credentials(arguments) as credentials:
        store = RescuedStore(resource, credentials, *connectors)
        if arguments.cancel:
            await cancel(store)
            if (request := Progress(resource.manifest).request) and request.file_secret:
                streams.note(f"any file of the rescue is encrypted; delete the Secret {request.file_secret} with it")
            _show(arguments, {"result": "Cancelled"}, "the store keeps its topic, and no rescue stops its writes")
            return
        while True:
            with contextlib.suppress(PlanOutdated):
                await _rescue(store, arguments)
                return
            streams.note("the store has changed meanwhile, so here is a new plan")


async def _rescue(store: RescuedStore, arguments: RescueArguments) -> None:
    seen = await store.observe()
    progress = await store.read()
    secrets = {name: await store.read_secret(name) for name in list_key_secrets(progress)}
    encryption = plan_encryption(progress, seen, secrets)
    if not needs_rescue(progress, seen, arguments.changes, encryption):
        if arguments.file is not None:
            streams.warn_unused("--file", "the store needs no rescue; `kubectl slkv backup` saves its data")
        state = f"the store serves from the topic {progress.topic['name']}, and reports no loss"
        _show(arguments, {"result": "NotNeeded"}, f"{state}; to move it, name another --topic or --bootstrap-servers")
        return
    file = find_file(progress, arguments.file, encryption)
    plan = build_plan(progress, seen, arguments.changes, file, encryption)
    verify_earlier_file(progress, file, await read_keys(store, progress, file))
    _show_plan(arguments, plan, seen)
    if arguments.dry_run:
        return
    refuse_risks(plan.risks, allows_data_loss=arguments.allow_data_loss)
    if not arguments.yes:
        require_consent(is_input_used=False)
    keys = await provide_keys(store, progress, file)
    encrypt_plain_file(file, keys)
    if plan.switches:
        await Switch(store, progress, plan, arguments).run(keys)
    summary = await _restore(store, plan, keys, arguments)
    streams.note("the data is restored; waiting for the store to be Ready")
    async for now in store.poll(arguments.wait_seconds, awaited="the condition Ready"):
        if now.is_finished:
            break
    _show_result(arguments, plan, summary)


async def _restore(store: RescuedStore, plan: RescuePlan, keys: AgeKeys, arguments: RescueArguments) -> Summary:
    file = locate(plan.file.path)
    kept = f"{file.text} and the Secret {plan.file.secret}" if plan.file.secret else file.text
    streams.note(f"waiting for the new pods; keep {kept}, and repeat the command if it is interrupted")
    saved = verify_file(file, keys=keys)
    async for now in store.poll(arguments.wait_seconds, awaited="a Ready pod with the new topic"):
        require_saved_content(now, saved.header)
        if await store.has_ready_pod(now.topic["id"]):
            break
    async with store.connect() as connection, connection.build_store() as client:
        target = await Target.ask(client)
        if target.restore_state == "Finished":  # clients may have written since
            require_restored(plan.file.path, saved.header, backup_revision=target.backup_revision)
            return saved
        require_encrypted(now)
        streams.note("restoring the file")
        with streams.hide_log(below=logging.INFO):  # the new replicas first elect a leader
            return await restore_file(client, target, file, keys=keys, advice="repeat the command")


def _show_plan(arguments: RescueArguments, plan: RescuePlan, seen: Observation) -> None:
    if arguments.output != "json":
        streams.write_lines(format_plan(plan, seen))
    elif arguments.dry_run:
        streams.write_json({"result": "Planned", **build_plan_json(plan)})
    else:
        for line in filter(None, format_plan(plan, seen)):
            streams.note(line)


def _show_result(arguments: RescueArguments, plan: RescuePlan, summary: Summary) -> None:
    for warning in summary.warnings:
        streams.note(warning)
    if plan.changes:
        streams.note(f"put this into the spec of your manifest too: {json.dumps(plan.changes)}")
    for step in list_remaining_steps(plan):
        streams.note(step)
    counts = {"key" if kind == "items" else kind.removesuffix("s"): count for kind, count in summary.totals.items()}
    document = {"result": "Rescued", **build_plan_json(plan), "revision": summary.header.revision}
    document |= {f"{noun}s": count for noun, count in counts.items()}
    content = ", ".join(format_count(count, noun) for noun, count in counts.items())
    _show(arguments, document, f"rescued {content} into the topic {plan.destination.topic}")


def _show(arguments: RescueArguments, document: Manifest, line: str) -> None:
    results.show(arguments, [escape_text(line)], document)
