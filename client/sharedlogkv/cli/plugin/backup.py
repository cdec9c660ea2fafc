"""`kubectl slkv backup` without a target: runs the store's CronJob once, and waits for the result."""

import asyncio
import json
import secrets
from argparse import Namespace
from typing import Final

from sharedlogkv.cli import streams
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.discovery import StoreResource, find_store
from sharedlogkv.cli.plugin.kubectl import Kubectl, Manifest
from sharedlogkv.cli.text import escape_text, format_count, format_size

POLL_SECONDS: Final = 1.0
_STARTING_REASONS: Final = ("ContainerCreating", "PodInitializing", "ErrImagePull")
"""A container that waits for another reason needs a person. A failed pull becomes `ImagePullBackOff`."""


async def request_backup(arguments: Namespace) -> None:
    """Back up the store that the arguments name to its `spec.backup.destination`, and print the result."""
    store = await find_store(arguments)
    await _check_cron_job(store)
    job = f"{store.name[:50]}-manual-{secrets.token_hex(3)[:5]}"  # The name of a Job has at most 63 characters.
    await store.kubectl.create_job(job, cron_job=store.name)
    streams.note(f"waiting for the Job {job}; it continues if you interrupt this command")
    result = await _wait_for_result(store.kubectl, job)
    if arguments.output == "json":
        streams.write_json(result)
    else:
        content = f"{format_count(result['keys'], 'key')} at revision {result['revision']}"
        streams.write_lines(
            [f"backed up {content} to {escape_text(result['location'])} ({format_size(result['sizeBytes'])})"]
        )


async def _check_cron_job(store: StoreResource) -> None:
    """Raise `CommandFailed` unless the store has a CronJob that can take a backup now."""
    if "backup" not in store.manifest["spec"]:
        raise CommandFailed(f"the store {store.name} has no spec.backup; set it, or name a TARGET for this backup")
    selector = f"--selector=sharedlog.dev/store={store.name}"
    found = (await store.kubectl.get("cronjobs", selector, f"--field-selector=metadata.name={store.name}"))["items"]
    if not found or found[0]["spec"].get("suspend"):
        state = "is suspended or waits for a restore" if found else "has no CronJob yet"
        message = f"the store {store.name} {state}; `kubectl slkv status {store.name}` says what to do"
        raise CommandFailed(message, ExitStatus.UNAVAILABLE)


async def _wait_for_result(kubectl: Kubectl, job_name: str) -> Manifest:
    """Return the result that the Job's command has written. The Job's own deadline limits the wait."""
    noted: set[str] = set()
    while True:
        job = await kubectl.get(f"job/{job_name}")
        pods = (await kubectl.get("pods", f"--selector=batch.kubernetes.io/job-name={job_name}"))["items"]
        states = [
            each["state"]
            for pod in pods
            for each in pod["status"].get("containerStatuses", ())
            if each["name"] == "backup"
        ]
        ends = sorted(
            (state["terminated"] for state in states if "terminated" in state),
            key=lambda end: end.get("finishedAt") or "",
        )
        if ends and ends[-1]["exitCode"] == 0:
            return _parse_result(ends[-1].get("message", ""), job_name)
        conditions = {each["type"]: each for each in job["status"].get("conditions", ()) if each["status"] == "True"}
        if "Complete" in conditions:
            raise CommandFailed(f"the Job {job_name} has succeeded, but its pod with the result is gone")
        if "Failed" in conditions:
            cause = _describe_end(ends[-1]) if ends else conditions["Failed"].get("message", "")
            raise CommandFailed(f"the Job {job_name} failed: {cause}")
        for waiting in (state["waiting"] for state in states if "waiting" in state):
            if waiting.get("reason") not in _STARTING_REASONS:
                cause = f"{waiting.get('reason')}: {waiting.get('message', '')}"
                raise CommandFailed(f"the Job {job_name} can't start ({cause}); solve this, or delete the Job")
        for cause in sorted(set(map(_describe_end, ends)) - noted):
            streams.note(f"an attempt failed: {cause}")
            noted.add(cause)
        await asyncio.sleep(POLL_SECONDS)


def _parse_result(message: str, job_name: str) -> Manifest:
    try:
        result: Manifest = json.loads(message)
    except ValueError as error:
        raise CommandFailed(f"the Job {job_name} has succeeded, but has left no result; see its log") from error
    return result


def _describe_end(terminated: Manifest) -> str:
    """Return the command's error. The message of a failed container is the end of its log."""
    errors = [line for line in terminated.get("message", "").splitlines() if line.startswith("slkv: ")]
    if errors and terminated.get("reason") == "Error":
        return str(errors[-1].removeprefix("slkv: "))
    return f"{terminated.get('reason', 'Error')}, exit status {terminated['exitCode']}"
