"""Builds the CronJob that takes a store's backups, and the Job that fills a new store.

The pods run `slkv` from the store's image, as ordinary clients. The kubelet gives them their credentials from Secrets
of the store's namespace. So a store can copy only what a pod of its namespace could read.

Keys of backups are passed as options. An older image refuses an unknown option, but would ignore a variable.
"""

import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from functools import partial
from typing import Final

from sharedlogkv.api import names
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.access.store_secrets import CA_VARIABLE_ENTRY, TOKEN_ENTRY, URL_ENTRY
from sharedlogkv_operator.core.children.inherited_metadata import inherit
from sharedlogkv_operator.core.children.manifests import (
    COMPONENT_LABEL,
    MOUNT_ROOT,
    Manifest,
    add_metadata,
    build_container_security_context,
    build_labels,
    build_object,
    build_pod_settings,
    compute_digest,
)
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.backup_spec import (
    BackupSpec,
    BootstrapSpec,
    JobTemplate,
    ObjectStorage,
    SourceBackup,
    SourceStore,
)
from sharedlogkv_operator.core.model.resource import Identity, Resource, SecretRole

BACKUP: Final = "backup"
RESTORE: Final = "restore"
"""The names of the commands, of their containers, and of the components in the labels."""

SCRATCH_FOLDER: Final = "/scratch"
CLONE_FILE: Final = f"{SCRATCH_FOLDER}/source.slkv.gz"
RESULT_OPTION: Final = "--result-file=/dev/termination-log"
EVENTUAL_OPTION: Final = "--consistency=eventual"
CA_VOLUME: Final = "storage-ca"
IDENTITY_VOLUME: Final = "backup-identity"
IDENTITY_FOLDER: Final = f"{MOUNT_ROOT}/{IDENTITY_VOLUME}"
BACKUP_RETRIES: Final = 2
UNLIMITED_RETRIES: Final = 2**31 - 1
DEFAULT_RESOURCES: Final = {"requests": {"cpu": "100m", "memory": "128Mi"}}
ADDRESSING_STYLES: Final = {"Auto": "auto", "Path": "path", "VirtualHosted": "virtual"}
AMAZON_ENDPOINT: Final = re.compile(r"https?://[^/]*\.(amazonaws\.com(\.cn)?|api\.aws)\.?([:/].*)?", re.IGNORECASE)


def build_cron_job(resource: Resource, backup: BackupSpec, *, default_image: str, is_suspended: bool) -> Manifest:
    """Return the CronJob. It has the name of the store, because the name of a CronJob is limited to 52 characters."""
    identity, retention = resource.identity, backup.retention
    arguments = [backup.destination.url, RESULT_OPTION]
    if retention.count is not None:
        arguments.append(f"--keep={retention.count}")
    if (age := retention.max_age_seconds) is not None:
        arguments.append(f"--keep-for={age}" if isinstance(age, str) else f"--keep-for={round(age)}s")
    spec = {
        "schedule": backup.schedule,
        "timeZone": backup.time_zone,
        "suspend": is_suspended,
        "concurrencyPolicy": "Forbid",
        "jobTemplate": _build_backup_job(resource, backup, arguments, default_image=default_image),
    }
    return build_object(identity, api_version="batch/v1", kind="CronJob", name=identity.name, content={"spec": spec})


def build_loss_job(
    resource: Resource, backup: BackupSpec, cron_job: JsonObject, *, name: str, default_image: str
) -> Manifest:
    """Return the Job that saves the last copy. It deletes no backup, and counts as a Job of the CronJob."""
    identity, arguments = resource.identity, [backup.destination.url, RESULT_OPTION, EVENTUAL_OPTION]
    job = _build_backup_job(resource, backup, arguments, default_image=default_image)
    uid = get_object(cron_job, "metadata")["uid"]
    owner = {"apiVersion": "batch/v1", "kind": "CronJob", "name": identity.name, "uid": uid, "controller": True}
    metadata = {
        **get_object(job, "metadata"),
        "name": name,
        "namespace": identity.namespace,
        "ownerReferences": [owner],
    }
    return {**job, "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata}


def is_loss_job(job: JsonObject) -> bool:
    """Return True if the Job saves a replica's memory. The CronJob would not replace it."""
    commands = [each.get("command") for each in get_objects(job, "spec", "template", "spec", "containers")]
    return any(isinstance(command, list) and EVENTUAL_OPTION in command for command in commands)


def name_loss_job(identity: Identity, since: datetime) -> str:
    """Return the name of the Job for the loss that was noticed at this time. It has at most 63 characters."""
    return f"{identity.name[:49]}-loss-{compute_digest([identity.uid, since.timestamp()])[:8]}"


def _build_backup_job(
    resource: Resource, backup: BackupSpec, arguments: Sequence[str], *, default_image: str
) -> Manifest:
    identity = resource.identity
    login = _build_admin_login(identity.name)
    arguments = [*arguments, *(f"--recipient={recipient}" for recipient in backup.recipients)]
    container = _build_container(resource, BACKUP, arguments, login, backup.destination, default_image=default_image)
    labels = _build_job_labels(identity, BACKUP)
    job: Manifest = {
        "metadata": {"labels": labels},
        "spec": {
            "backoffLimit": BACKUP_RETRIES,
            "activeDeadlineSeconds": round(backup.timeout_seconds),
            "template": _build_pod(resource, labels, backup.destination, restartPolicy="Never", containers=[container]),
        },
    }
    return inherit(job, resource.spec.inherited_metadata)


def build_restore_job(resource: Resource, bootstrap: BootstrapSpec, *, default_image: str) -> Manifest:
    """Return the Job that restores a backup, or a copy of another store. A label has the digest of its spec."""
    identity, storage, source = resource.identity, bootstrap.backup, bootstrap.store
    labels, fields = _build_job_labels(identity, RESTORE), dict[str, object]()
    keys = _build_identity_volume(bootstrap, is_encrypted=resource.encryption is not None)
    build_container = partial(_build_container, resource, default_image=default_image, has_identity=keys is not None)
    if source is not None:
        moment = source.time or source.revision
        arguments = [CLONE_FILE, *([] if moment is None else [f"--at={moment}"])]
        arguments += [] if keys is None else [f"--clone-key={IDENTITY_FOLDER}/clone"]
        # A mistyped time must not give an empty clone. This is a variable, because an older image refuses new options.
        variables = _build_source_login(source)
        variables += [{"name": "SLKV_CLONE", "value": "true"}] if source.time else []
        fields["initContainers"] = [build_container(BACKUP, arguments, variables, None)]
        labels |= {} if source.name is None else {constants.SOURCE_LABEL: source.name}
    arguments = [CLONE_FILE, RESULT_OPTION] if storage is None else _build_restore_arguments(storage)
    arguments += [] if keys is None else [f"--identity={IDENTITY_FOLDER}"]
    fields["containers"] = [build_container(RESTORE, arguments, _build_admin_login(identity.name), storage)]
    spec = {
        "backoffLimit": UNLIMITED_RETRIES,
        "template": _build_pod(resource, labels, storage, keys, restartPolicy="OnFailure", **fields),
    }
    job = build_object(
        identity, api_version="batch/v1", kind="Job", name=name_restore_job(identity), content={"spec": spec}
    )
    job = add_metadata(job, "labels", {**labels, constants.DIGEST_LABEL: compute_digest(spec)})
    return inherit(job, resource.spec.inherited_metadata)


def has_same_spec(wanted: Manifest, live: JsonObject) -> bool:
    """Return True if the restore Job was created from this manifest. The template of a Job can't be changed."""
    one, other = (get_object(job, "metadata", "labels").get(constants.DIGEST_LABEL) for job in (wanted, live))
    return one == other


def has_template(job: JsonObject, cron_job: JsonObject) -> bool:
    """Return True if the CronJob would still create this Job's pod. Kubernetes adds labels to a Job's template."""
    actual, wanted = (
        get_object(each, "spec", "template") for each in (job, get_object(cron_job, "spec", "jobTemplate"))
    )
    return actual.get("spec") == wanted.get("spec") and all(
        get_object(wanted, "metadata", field).items() <= get_object(actual, "metadata", field).items()
        for field in ("labels", "annotations")
    )


def compute_destination_digest(backup: BackupSpec, template: JobTemplate) -> str:
    """Return a digest of the place that receives the backups. Credentials and options are no part of it."""
    return _digest_destination(backup.destination.url, [*_build_storage_variables(backup.destination), *template.env])


def read_destination_digest(job: JsonObject) -> str:
    """Return `compute_destination_digest` of the spec from which the Job was made; empty if it takes no backup."""
    for container in get_objects(job, "spec", "template", "spec", "containers"):
        if container.get("name") == BACKUP and isinstance(command := container.get("command"), list):
            return _digest_destination(command[2], get_objects(container, "env"))
    return ""


def _digest_destination(url: str, variables: Sequence[JsonObject]) -> str:
    values = {each["name"]: each.get("value") for each in variables}
    endpoint = values.get("AWS_ENDPOINT_URL_S3") or values.get("AWS_ENDPOINT_URL")
    return compute_digest([url, endpoint, values.get("AWS_REGION")])


def name_restore_job(identity: Identity) -> str:
    """Return the name of the store's restore Job."""
    return f"{identity.name}-{RESTORE}"


def build_job_selector_text(identity: Identity, component: str) -> str:
    """Return the selector of the store's Jobs for `BACKUP` or `RESTORE`, and of their pods."""
    return f"{COMPONENT_LABEL}={component},{names.STORE_LABEL}={identity.name}"


def build_clone_selector_text(source: Identity) -> str:
    """Return the selector of the Jobs that copy this store into other stores of its namespace."""
    return f"{COMPONENT_LABEL}={RESTORE},{constants.SOURCE_LABEL}={source.name}"


def list_job_peers(resource: Resource, *, is_cloned: bool) -> list[Manifest]:
    """Return the pods of Jobs that need the store's data port, as sources of a NetworkPolicy."""
    name, spec = resource.identity.name, resource.spec
    selectors = [
        (spec.backup is not None, {COMPONENT_LABEL: BACKUP, names.STORE_LABEL: name}),
        (spec.bootstrap is not None, {COMPONENT_LABEL: RESTORE, names.STORE_LABEL: name}),
        (is_cloned, {COMPONENT_LABEL: RESTORE, constants.SOURCE_LABEL: name}),
    ]
    return [{"podSelector": {"matchLabels": labels}} for is_needed, labels in selectors if is_needed]


def _build_restore_arguments(source: SourceBackup) -> list[str]:
    """Return only the options that the spec sets, because an older `spec.image` does not know them."""
    options = [
        source.store and f"--store={source.store}",
        source.time and f"--before={source.time}",
        "--allow-empty" if source.allow_empty else None,
    ]
    return [source.url, RESULT_OPTION, *filter(None, options)]


def _build_identity_volume(bootstrap: BootstrapSpec, *, is_encrypted: bool) -> Manifest | None:
    """Return the volume with the private keys of a restore, if it has any.

    The file of an encrypted clone lies on the node's disk, so it gets a key that lies only in memory. A plain clone
    gets no key, so its command refuses an encrypted source.
    """
    if bootstrap.backup is None:
        return {"name": IDENTITY_VOLUME, "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}} if is_encrypted else None
    if (secret := bootstrap.backup.identity_secret_ref) is None:
        return None
    return {"name": IDENTITY_VOLUME, "secret": {"secretName": secret.name}}


def _build_job_labels(identity: Identity, component: str) -> dict[str, str]:
    """Return the labels of a Job and its pods. The component keeps the pods out of the replicas' selector."""
    return {**build_labels(identity), COMPONENT_LABEL: component}


def _build_pod(
    resource: Resource,
    labels: Mapping[str, str],
    storage: ObjectStorage | None,
    keys: Manifest | None = None,
    /,
    **fields: object,
) -> Manifest:
    """Return a pod template that runs on the same nodes, and with the same restrictions, as the replicas."""
    replicas, jobs = resource.spec.pod_template, resource.spec.job_template
    metadata: Manifest = {"labels": {**jobs.labels, **labels}}
    if jobs.annotations:
        metadata["annotations"] = dict(jobs.annotations)
    volumes: list[Manifest] = [{"name": "scratch", "emptyDir": {}}, *filter(None, [keys])]
    spec = {**build_pod_settings(replicas), "automountServiceAccountToken": False, "volumes": volumes, **fields}
    # Rules about other pods are meant for replicas, and could leave no node for a Job.
    if node_affinity := get_object(replicas.affinity or {}, "nodeAffinity"):
        spec["affinity"] = {"nodeAffinity": node_affinity}
    if storage is not None and (account := storage.service_account_name) is not None:
        spec |= {"serviceAccountName": account, "serviceAccount": account}
    if storage is not None and (ca := storage.ca_secret_ref) is not None:
        items = [{"key": ca.key, "path": constants.CA_ENTRY}]
        volumes.append({"name": CA_VOLUME, "secret": {"secretName": ca.name, "items": items}})
    return {"metadata": metadata, "spec": spec}


def _build_container(
    resource: Resource,
    command: str,
    arguments: Sequence[str],
    login: Sequence[Manifest],
    storage: ObjectStorage | None,
    *,
    default_image: str,
    has_identity: bool = False,
) -> Manifest:
    spec = resource.spec
    variables: list[JsonObject] = [
        {"name": "TMPDIR", "value": SCRATCH_FOLDER},
        *login,
        *_build_storage_variables(storage),
    ]
    mounts: list[Manifest] = [{"name": "scratch", "mountPath": SCRATCH_FOLDER}]
    if storage is not None and storage.ca_secret_ref is not None:
        mounts.append({"name": CA_VOLUME, "mountPath": f"{MOUNT_ROOT}/{CA_VOLUME}", "readOnly": True})
    if has_identity:
        mounts.append({"name": IDENTITY_VOLUME, "mountPath": IDENTITY_FOLDER})
    return {
        "name": command,
        "image": spec.image or default_image,
        "command": ["slkv", command, *arguments],
        "env": list({each["name"]: each for each in (*variables, *spec.job_template.env)}.values()),
        "volumeMounts": mounts,
        "resources": spec.job_template.resources or DEFAULT_RESOURCES,
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "securityContext": build_container_security_context(spec.pod_template),
    }


def _build_admin_login(store_name: str) -> list[Manifest]:
    secret = f"{store_name}-{SecretRole.ADMIN.value}"
    ca = _refer(CA_VARIABLE_ENTRY, secret, key=constants.CA_ENTRY)
    return [_refer(URL_ENTRY, secret), _refer(TOKEN_ENTRY, secret), ca]


def _build_source_login(source: SourceStore) -> list[Manifest]:
    if source.secret_ref is None:
        return _build_admin_login(str(source.name))
    secret = source.secret_ref.name
    return [_refer(URL_ENTRY, secret), _refer(TOKEN_ENTRY, secret), _refer(CA_VARIABLE_ENTRY, secret, is_optional=True)]


def _build_storage_variables(storage: ObjectStorage | None) -> list[Manifest]:
    """Return the variables that boto3 and the command read."""
    if storage is None:
        return []
    # A workload identity logs in at STS. Amazon has it at another host; MinIO and Ceph have it at their S3 endpoint.
    is_amazon = AMAZON_ENDPOINT.fullmatch(storage.endpoint or "")
    encryption = storage.server_side_encryption
    values = {
        "AWS_ENDPOINT_URL_S3" if is_amazon else "AWS_ENDPOINT_URL": storage.endpoint,
        "AWS_REGION": storage.region,
        "AWS_DEFAULT_REGION": storage.region,
        "AWS_CA_BUNDLE": storage.ca_secret_ref and f"{MOUNT_ROOT}/{CA_VOLUME}/{constants.CA_ENTRY}",
        # With an empty entry in the Secret, boto3 would otherwise ask for the credentials of the node.
        "AWS_EC2_METADATA_DISABLED": storage.secret_ref and "true",
        "SLKV_S3_ADDRESSING_STYLE": storage.addressing_style and ADDRESSING_STYLES[storage.addressing_style],
        "SLKV_S3_SERVER_SIDE_ENCRYPTION": encryption and encryption.algorithm,
        "SLKV_S3_KMS_KEY_ID": encryption and encryption.kms_key_id,
    }
    variables: list[Manifest] = [{"name": name, "value": value} for name, value in values.items() if value]
    if storage.secret_ref is not None:
        secret = storage.secret_ref.name
        variables += [_refer("AWS_ACCESS_KEY_ID", secret), _refer("AWS_SECRET_ACCESS_KEY", secret)]
        variables.append(_refer("AWS_SESSION_TOKEN", secret, is_optional=True))
    return variables


def _refer(name: str, secret: str, *, key: str | None = None, is_optional: bool = False) -> Manifest:
    """Return a variable that has an entry of a Secret, by default the entry of its own name."""
    reference = {"name": secret, "key": key or name, **({"optional": True} if is_optional else {})}
    return {"name": name, "valueFrom": {"secretKeyRef": reference}}
