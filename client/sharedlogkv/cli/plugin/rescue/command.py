"""Shows the plan of a rescue, asks, and carries it out."""

import contextlib
import json
import logging
from argparse import Namespace
from functools import partial

from sharedlogkv.cli.backup.restore import restore_file, verify_file
from sharedlogkv.cli.backup.summary import Summary
from sharedlogkv.cli.backup.target import Target
from sharedlogkv.cli.plans.question import require_consent
from sharedlogkv.cli.plugin.discovery import connect_to_pod, connect_to_store, find_store
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.rescue.cluster import RescuedStore
from sharedlogkv.cli.plugin.rescue.files import find_file, locate
from sharedlogkv.cli.plugin.rescue.observation import Observation, refuse_risks
from sharedlogkv.cli.plugin.rescue.options import RescueOptions
from sharedlogkv.cli.plugin.rescue.plan import (
    RescuePlan,
    build_plan,
    needs_rescue,
    require_restored,
    require_saved_content,
)
from sharedlogkv.cli.plugin.rescue.screen import build_plan_json, format_plan
from sharedlogkv.cli.plugin.rescue.switch import PlanOutdated, Switch, cancel
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_text, format_count


async def rescue_store(arguments: Namespace) -> None:
    """Run `kubectl slkv rescue`."""
    options, resource = RescueOptions.parse(arguments), await find_store(arguments)
    connectors = partial(connect_to_store, resource, arguments), partial(connect_to_pod, resource, arguments)
    async with resource.load_credentials(arguments) as credentials:
        store = RescuedStore(resource, credentials, *connectors)
        if options.cancels:
            await cancel(store)
            _show(options, {"result": "Cancelled"}, "the store keeps its topic, and no rescue stops its writes")
            return
        while True:
            with contextlib.suppress(PlanOutdated):
                await _rescue(store, options)
                return
            streams.note("the store has changed meanwhile, so here is a new plan")


async def _rescue(store: RescuedStore, options: RescueOptions) -> None:
    seen = await store.observe()
    progress = await store.read()
    if not needs_rescue(progress, seen, options.changes):
        state = f"the store serves from the topic {progress.topic['name']}, and reports no loss"
        _show(options, {"result": "NotNeeded"}, f"{state}; to move it, name another --topic or --bootstrap-servers")
        return
    plan = build_plan(progress, seen, options.changes, find_file(progress, options.file))
    _show_plan(options, plan, seen)
    if options.is_dry_run:
        return
    refuse_risks(plan.risks, allows_data_loss=options.allows_data_loss)
    if not options.is_confirmed:
        require_consent(is_input_used=False)
    if plan.switches:
        await Switch(store, progress, plan, options).run()
    summary = await _restore(store, plan, options)
    streams.note("the data is restored; waiting for the store to be Ready")
    async for now in store.poll(options.wait_seconds, awaited="the condition Ready"):
        if now.is_finished:
            break
    _show_result(options, plan, summary)


async def _restore(store: RescuedStore, plan: RescuePlan, options: RescueOptions) -> Summary:
    file = locate(plan.file.path)
    streams.note(f"waiting for the new pods; keep {file.text}, and repeat the command if it is interrupted")
    saved = verify_file(file)
    async for now in store.poll(options.wait_seconds, awaited="a Ready pod with the new topic"):
        require_saved_content(now, saved.header)
        if await store.has_ready_pod(now.topic["id"]):
            break
    async with store.connect() as connection, connection.build_store() as client:
        target = await Target.ask(client.transport)
        if target.restore_state == "Finished":  # clients may have written since
            require_restored(plan.file.path, saved.header, backup_revision=target.backup_revision)
            return saved
        streams.note("restoring the file")
        with streams.hide_log(below=logging.INFO):  # the new replicas first elect a leader
            return await restore_file(client.transport, target, file, advice="repeat the command")


def _show_plan(options: RescueOptions, plan: RescuePlan, seen: Observation) -> None:
    if not options.wants_json:
        streams.write_lines(format_plan(plan, seen))
    elif options.is_dry_run:
        streams.write_json({"result": "Planned", **build_plan_json(plan)})
    else:
        for line in filter(None, format_plan(plan, seen)):
            streams.note(line)


def _show_result(options: RescueOptions, plan: RescuePlan, summary: Summary) -> None:
    for warning in summary.warnings:
        streams.note(warning)
    if plan.changes:
        streams.note(f"put this into the spec of your manifest too: {json.dumps(plan.changes)}")
    streams.note(f"{plan.file.path} is not encrypted; delete it and any old topic when you have checked the store")
    counts = {"key" if kind == "items" else kind.removesuffix("s"): count for kind, count in summary.totals.items()}
    document = {"result": "Rescued", **build_plan_json(plan), "revision": summary.header.revision}
    document |= {f"{noun}s": count for noun, count in counts.items()}
    content = ", ".join(format_count(count, noun) for noun, count in counts.items())
    _show(options, document, f"rescued {content} into the topic {plan.destination.topic}")


def _show(options: RescueOptions, document: Manifest, line: str) -> None:
    if options.wants_json:
        streams.write_json(document)
    else:
        streams.write_lines([escape_text(line)])
