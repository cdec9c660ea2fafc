"""The parts of the spec that describe backups, the bootstrap of a new store, and the Jobs of both."""

from collections.abc import Mapping, Sequence

from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject
from sharedlogkv_operator.core.model.kafka_spec import SecretKey, SecretName


class ServerSideEncryption(ApiStruct, frozen=True):
    """`serverSideEncryption` of an object storage."""

    algorithm: str
    kms_key_id: str | None = None


class ObjectStorage(ApiStruct, frozen=True):
    """`spec.backup.destination`. It has either a Secret or a service account."""

    url: str
    endpoint: str | None = None
    region: str | None = None
    ca_secret_ref: SecretKey | None = None
    secret_ref: SecretName | None = None
    service_account_name: str | None = None
    addressing_style: str | None = None
    server_side_encryption: ServerSideEncryption | None = None


class SourceBackup(ObjectStorage, frozen=True):
    """`spec.bootstrap.backup`."""

    identity_secret_ref: SecretName | None = None
    allow_empty: bool = False
    store: str | None = None
    time: str | None = None


class Retention(ApiStruct, frozen=True):
    """`spec.backup.retention`. A backup stays if either field keeps it. Without both, all backups stay."""

    count: int | None = None
    max_age_seconds: float | str | None = None  # text if its unit is ambiguous


class BackupSpec(ApiStruct, frozen=True):
    """`spec.backup`."""

    schedule: str
    time_zone: str
    timeout_seconds: float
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
