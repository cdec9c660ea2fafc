"""Observes a Job of a store: its pods, and its events if the command does not start."""

from collections.abc import Sequence
from datetime import datetime

from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.backup.jobs import JobView, explain_delay, view_job
from sharedlogkv_operator.core.errors import KubeFailure
from sharedlogkv_operator.core.json_fields import JsonObject, get_object


async def observe_job(kube: KubeClient, job: JsonObject, pods: Sequence[JsonObject], *, now: datetime) -> JobView:
    """Return the state of the Job. Without the right to list events, a delay is reported without its cause."""
    view = view_job(job, pods, now=now)
    if view.delay is None:
        return view
    try:
        events = await kube.list_events(str(get_object(job, "metadata")["namespace"]), uid=view.delay.uid)
    except KubeFailure:
        events = ()
    return explain_delay(view, events)
