"""`kubectl slkv backup` without a target: runs the store's CronJob once, and waits for the result."""

import asyncio
import json
import re
import secrets
from collections.abc import Sequence
from typing import Final

from sharedlogkv.api.names import STORE_LABEL
from sharedlogkv.api.reasons import Reason
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.discovery import RESOURCE, StoreResource, find_store, warn_of_unused_credentials
from sharedlogkv.cli.plugin.kubectl import Kubectl, Manifest
from sharedlogkv.cli.plugin.report import find_condition
from sharedlogkv.cli.records import Arguments
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_text, format_count, format_size

POLL_SECONDS: Final = 1.0
_STARTING_REASONS: Final = ("ContainerCreating", "PodInitializing", "ErrImagePull")
"""A container that waits for another reason needs a person. A failed pull becomes `ImagePullBackOff`."""


async def request_backup(arguments: Arguments) -> None:
    """Back up the store that the arguments name to its `spec.backup.destination`, and print the result."""
    warn_of_unused_credentials(arguments)
    store = await find_store(arguments)
    await _check_cron_job(store)
    job = f"{store.name[:50]}-manual-{secrets.token_hex(3)[:5]}"  # The name of a Job has at most 63 characters.
    await store.kubectl.create_job(job, cron_job=store.name)
    streams.note(f"waiting for the Job {job}; it continues if you interrupt this command")
    result = await _wait_for_result(store, job)
    for warning in result.get("warnings", ()):
        streams.note(f"warning: {warning}")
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
    if "encryption" in store.manifest.get("status", {}) and not store.manifest["spec"]["backup"].get("recipients"):
        advice = "put a public key from `age-keygen` into spec.backup.recipients, or name a TARGET and --recipient"
        raise CommandFailed(f"the store {store.name} is encrypted, and its backup would be plain; {advice}")
    selector = f"--selector={STORE_LABEL}={store.name}"
    found = (await store.kubectl.get("cronjobs", selector, f"--field-selector=metadata.name={store.name}"))["items"]
    if not found or found[0]["spec"].get("suspend"):
        state = "is suspended or waits for a restore" if found else "has no CronJob yet"
        message = f"the store {store.name} {state}; `kubectl slkv status {store.name}` says what to do"
        raise CommandFailed(message, ExitStatus.UNAVAILABLE)
    recipients = store.manifest["spec"]["backup"].get("recipients", [])
    if re.findall(r"--recipient=(\w+)", json.dumps(found[0]["spec"])) != recipients:
        problem = f"the CronJob {store.name} does not follow spec.backup.recipients yet"
        raise CommandFailed(f"{problem}; try again, or see `kubectl slkv status {store.name}`", ExitStatus.UNAVAILABLE)
    if (condition := find_condition(store.manifest, "BackedUp")).get("reason") == Reason.BACKUP_NOT_SCHEDULED:
        streams.note(f"warning: {condition['message']}")


async def _wait_for_result(store: StoreResource, job_name: str) -> Manifest:
    """Return the result that the Job's command has written. The Job's own deadline limits the wait."""
    kubectl, noted = store.kubectl, set[str]()
    while job := await kubectl.find(f"job/{job_name}"):
        pods = (await kubectl.get("pods", f"--selector=batch.kubernetes.io/job-name={job_name}"))["items"]
        ends = [state["terminated"] for state in map(_find_state, pods) if "terminated" in state]
        ends.sort(key=lambda end: end.get("finishedAt") or "")
        if successes := [end for end in ends if end["exitCode"] == 0]:
            return _parse_result(successes[-1].get("message", ""), job_name)
        live = [pod for pod in pods if pod["status"].get("phase") not in ("Succeeded", "Failed")]
        _check_job(job, live, ends)
        notes = {f"an attempt failed: {_describe_end(end)}" for end in ends}
        if not live and (cause := await _find_warning(kubectl, job)).startswith("FailedCreate: "):
            raise _build_obstacle(job_name, cause)
        if live and "running" not in _find_state(live[0]) and (cause := await _find_warning(kubectl, live[0])):
            notes.add(f"the pod has not started: {cause}")
        for note in sorted(notes - noted):
            streams.note(note)
        noted |= notes
        await asyncio.sleep(POLL_SECONDS)
    return _read_recorded_result(await kubectl.get(f"{RESOURCE}/{store.name}"), job_name)


def _check_job(job: Manifest, live_pods: Sequence[Manifest], ends: Sequence[Manifest]) -> None:
    """Raise `CommandFailed` if waiting will bring no result. `ends` are the failed attempts, the oldest first."""
    name = job["metadata"]["name"]
    conditions = {each["type"]: each for each in job["status"].get("conditions", ()) if each["status"] == "True"}
    if "Complete" in conditions:
        raise CommandFailed(f"the Job {name} has succeeded, but its pod with the result is gone")
    if "Failed" in conditions or any(map(_is_held_by_sidecar, live_pods)):
        cause = _describe_end(ends[-1]) if ends else conditions["Failed"].get("message", "")
        raise CommandFailed(f"the Job {name} failed: {cause}")
    for pod in live_pods:
        states = [*(each["state"] for each in pod["status"].get("initContainerStatuses", ())), _find_state(pod)]
        for waiting in (state["waiting"] for state in states if "waiting" in state):
            if waiting.get("reason") not in _STARTING_REASONS:
                raise _build_obstacle(name, f"{waiting.get('reason')}: {waiting.get('message', '')}")


def _build_obstacle(job_name: str, cause: str) -> CommandFailed:
    return CommandFailed(f"the Job {job_name} can't start ({cause}); solve this, or delete the Job")


def _find_state(pod: Manifest) -> Manifest:
    """Return the state of the command's container. A webhook may have added others."""
    return next((each["state"] for each in pod["status"].get("containerStatuses", ()) if each["name"] == "backup"), {})


def _is_held_by_sidecar(pod: Manifest) -> bool:
    """Return True if the command has ended, and another container has not. The Job then makes no further attempt."""
    states = [each["state"] for each in pod["status"].get("containerStatuses", ())]
    return "terminated" in _find_state(pod) and any("terminated" not in state for state in states)


async def _find_warning(kubectl: Kubectl, subject: Manifest) -> str:
    """Return the object's newest event if it is a warning; otherwise, or if events can't be read, an empty text."""
    try:
        found = await kubectl.get("events", f"--field-selector=involvedObject.uid={subject['metadata']['uid']}")
    except CommandFailed:
        return ""
    newest: Manifest = max(found["items"], key=lambda event: int(event["metadata"]["resourceVersion"]), default={})
    return f"{newest['reason']}: {newest['message']}" if newest.get("type") == "Warning" else ""


def _read_recorded_result(resource: Manifest, job_name: str) -> Manifest:
    """Return the result of a deleted Job. The operator records it before it deletes a Job that would not end."""
    recorded = resource.get("status", {}).get("backup", {})
    success, failure = recorded.get("lastSuccess", {}), recorded.get("lastFailure", {})
    if success.get("job") == job_name and "location" in success:
        fields = ("location", "revision", "time", "keys", "sizeBytes", "warnings")
        return {name: success[name] for name in fields if name in success}
    cause = f"failed: {failure['message']}" if failure.get("job") == job_name else "was deleted before it had a result"
    raise CommandFailed(f"the Job {job_name} {cause}")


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
