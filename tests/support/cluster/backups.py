"""Helpers for tests of backups on a testbed, whose pods reach the servers that a test starts."""

import json
from contextlib import closing

from tests.support.cluster.kubectl import condition_of
from tests.support.cluster.store import EVERY_SECONDS
from tests.support.replica.cli import build_environ
from tests.support.s3_server import REGION
from tests.support.waiting import wait_until
from tools.commands import run

SECRET = "backup-storage"


def give_credentials(cluster, namespace, s3, *, secret_access_key=None):
    """Create or change the Secret with the server's access key."""
    entries = {
        "AWS_ACCESS_KEY_ID": s3.access_key_id,
        "AWS_SECRET_ACCESS_KEY": secret_access_key or s3.secret_access_key,
    }
    cluster.apply_secret(SECRET, entries, namespace=namespace)


def describe_folder(s3, folder):
    """Return a value for `backup.destination` or `bootstrap.backup`."""
    return {
        "url": f"s3://{s3.bucket}/{folder}/",
        "endpoint": s3.endpoint,
        "region": REGION,
        "secretRef": {"name": SECRET},
    }


def list_backups(s3, folder):
    """Return the URLs of a folder's objects."""
    with closing(s3.client()) as client:
        found = client.list_objects_v2(Bucket=s3.bucket, Prefix=f"{folder}/").get("Contents", [])
    return [f"s3://{s3.bucket}/{each['Key']}" for each in found]


def run_plugin(store, command, *words):
    """Run `kubectl slkv` for the store, and return its output."""
    line = ("kubectl", "slkv", command, store.name, *words, f"--namespace={store.namespace}")
    return run(*line, environ=build_environ(), timeout_seconds=150)


def back_up_now(store):
    """Take a backup, and return its result."""
    return json.loads(run_plugin(store, "backup", "--output=json"))


def await_reason(store, type_, reason, *, timeout_seconds=120):
    """Wait until a condition has this reason. Return its message."""

    def has_reason():
        condition = condition_of(store.get(), type_)
        assert condition.get("reason") == reason, condition
        return condition["message"]

    return wait_until(
        has_reason, what=f"{type_} is {reason}", timeout_seconds=timeout_seconds, every_seconds=EVERY_SECONDS
    )
