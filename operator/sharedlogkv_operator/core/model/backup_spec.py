"""The parts of the spec that describe backups, the bootstrap of a new store, and the Jobs of both."""

import re
from collections.abc import Mapping, Sequence
from typing import Annotated, Literal

from sharedlogkv.inputs.typed import parse_seconds
from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject
from sharedlogkv_operator.core.model.kafka_spec import SecretKey, SecretName
from sharedlogkv_operator.core.model.spec_forms import HttpsUrl, Seconds, parsed_by


class ServerSideEncryption(ApiStruct, frozen=True):
    """`serverSideEncryption` of an object storage."""

    algorithm: Literal["AES256", "aws:kms", "aws:kms:dsse"]
    kms_key_id: str | None = None


class ObjectStorage(ApiStruct, frozen=True):
    """`spec.backup.destination`. It has either a Secret or a service account."""

    url: Annotated[str, parsed_by(lambda text: text.removesuffix("/") + "/")]
    endpoint: HttpsUrl | None = None
    region: str | None = None
    ca_secret_ref: SecretKey | None = None
    secret_ref: SecretName | None = None
    service_account_name: str | None = None
    addressing_style: Literal["Auto", "Path", "VirtualHosted"] | None = None
    server_side_encryption: ServerSideEncryption | None = None


class SourceBackup(ObjectStorage, frozen=True):
    """`spec.bootstrap.backup`."""

    url: str  # a folder, or one backup
    identity_secret_ref: SecretName | None = None
    allow_empty: bool = False
    store: str | None = None
    time: str | None = None


def _parse_age(text: str) -> float | str:
    """Return seconds, but keep text such as `7m`, which may mean months. The backup then warns and deletes nothing."""
    return text if re.fullmatch(r"[0-9.]+m", text) else parse_seconds(text)


class Retention(ApiStruct, frozen=True):
    """`spec.backup.retention`. A backup stays if either field keeps it. Without both, all backups stay."""

    count: int | None = None
    max_age_seconds: Annotated[float | str, parsed_by(_parse_age)] | None = None


class BackupSpec(ApiStruct, frozen=True):
    """`spec.backup`."""

    schedule: str
    time_zone: str
    timeout_seconds: Seconds
    destination: ObjectStorage
    retention: Retention = Retention()
    recipients: Sequence[str] = ()


class SourceStore(ApiStruct, frozen=True):
    """`spec.bootstrap.store`. It has either a name or a Secret, and at most one of time and revision."""

    name: str | None = None
    secret_ref: SecretName | None = None
    time: str | None = None
    revision: int | None = None


class BootstrapSpec(ApiStruct, frozen=True):
    """`spec.bootstrap`. It has exactly one of its fields."""

    backup: SourceBackup | None = None
    store: SourceStore | None = None


class JobTemplate(ApiStruct, frozen=True):
    """`spec.jobTemplate`."""

    labels: Mapping[str, str] = {}
    annotations: Mapping[str, str] = {}
    env: Sequence[JsonObject] = ()
    resources: JsonObject | None = None
