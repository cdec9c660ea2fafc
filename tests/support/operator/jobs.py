"""Specs with backups, and what the controllers of CronJobs and Jobs and the kubelet do in a `World`."""

import copy
import json

from sharedlogkv.api.status import RestoreProgress
from sharedlogkv_operator.core.model.conditions import format_time
from tests.support.operator.statuses import build_replica_status, leads

STORAGE = {"url": "s3://bucket/store/", "endpoint": "https://s3.example", "secretRef": {"name": "s3"}}
BACKUP = {"schedule": "0 * * * *", "timeZone": "Etc/UTC", "timeoutSeconds": 600, "destination": STORAGE}
BOOTSTRAP = {"writeMode": "Leader", "bootstrap": {"backup": STORAGE}}
RUNNING = {"running": {"startedAt": "2026-01-01T00:00:00Z"}}


def succeeded(revision, **fields):
    """Return the state of a container whose command has backed up or restored this revision."""
    result = {
        "location": f"s3://bucket/store/{revision}.slkv.gz",
        "revision": revision,
        "time": "2026-01-01T00:00:00.5Z",
        **fields,
    }
    return {"terminated": {"exitCode": 0, "message": json.dumps({**result, "keys": 3, "leases": 1, "sizeBytes": 512})}}


def failed(error):
    """Return the state of a container whose command has ended with this error."""
    return {"terminated": {"exitCode": 1, "reason": "Error", "message": f"slkv: retrying\nslkv: {error}\n"}}


def waiting(reason, message=""):
    return {"waiting": {"reason": reason, "message": message}}


def find_child(world, kind, name="store"):
    return world.kube.children.get((kind, "demo", name))


def start_backup(world, name):
    """Create and return a Job of the CronJob."""
    cron_job = find_child(world, "CronJob")
    job = world.kube.children["Job", "demo", name] = copy.deepcopy(cron_job["spec"]["jobTemplate"])
    job["metadata"] |= {"namespace": "demo", "name": name, "uid": name, "creationTimestamp": format_time(world.now)}
    job["metadata"]["ownerReferences"] = [{"kind": "CronJob", "uid": cron_job["metadata"]["uid"]}]
    return job


def run_pod(world, job, state, *, last_state=None):
    """Give the Job one pod, whose container has this state."""
    template, name = job["spec"]["template"], f"{job['metadata']['name']}-pod"
    metadata = {
        "namespace": "demo",
        "name": name,
        "uid": name,
        "ownerReferences": [{"kind": "Job", "uid": job["metadata"]["uid"]}],
    }
    container = {"name": template["spec"]["containers"][0]["name"], "state": state, "lastState": last_state or {}}
    pod = {"metadata": template["metadata"] | metadata, "status": {"containerStatuses": [container]}}
    world.kube.pods = [*(each for each in world.kube.pods if each["metadata"]["name"] != name), pod]


def add_sidecar(world):
    """Add a container that never ends to the newest pod, as the webhook of a service mesh does."""
    world.kube.pods[-1]["status"]["containerStatuses"].append({"name": "mesh-proxy", "state": RUNNING})


def post_event(world, subject, reason, message, *, type_="Warning"):
    """Add an event of a Job or of a pod."""
    version = str(len(world.kube.events))
    world.kube.events[version] = {
        "metadata": {"resourceVersion": version},
        "involvedObject": {"uid": subject["metadata"]["uid"]},
        "type": type_,
        "reason": reason,
        "message": message,
    }


def end_job(world, job, *, failure=None):
    """Mark the Job as complete, or as failed for this reason."""
    condition = {"type": "Failed", "reason": failure, "message": "gave up"} if failure else {"type": "Complete"}
    job["status"] = {"conditions": [{**condition, "status": "True", "lastTransitionTime": format_time(world.now)}]}


def report_restore(world, state, revision=None):
    """Run one ready replica that leads and reports this state. With None, it is too old to report one."""
    if "10.0.2.1" not in world.replicas.statuses:
        world.add_pod("store-1-a", ip="10.0.2.1", is_ready=True)
    world.serve()
    restore = state and RestoreProgress(state, revision)
    world.replicas.statuses["10.0.2.1"] = build_replica_status(leader=leads("store-1-a", 1), restore=restore)
