"""Names of the API, labels, annotations, ports and environment variables.

The environment variables and ports are the contract with the replica program, which this program never imports.
`sharedlogkv/api/names.py` has the names that other programs use too.
"""

from typing import Final

from sharedlogkv.api.names import GROUP

VERSION: Final = "v1alpha1"
KIND: Final = "SharedLogKV"
API_VERSION: Final = f"{GROUP}/{VERSION}"

FIELD_MANAGER: Final = "sharedlogkv-operator"
TOPIC_FINALIZER: Final = f"{GROUP}/topic"
"""Set only on resources that delete their topic when they are deleted."""

SOURCE_LABEL: Final = f"{GROUP}/source"
"""On the restore Job of a clone, and on its pod: the store of the same namespace that it copies."""

DIGEST_LABEL: Final = f"{GROUP}/applied-digest"
"""On children except Secrets: a digest of the applied state. Do not edit it. It is a label, because an annotation would
raise a Deployment's generation."""

PAUSE_LABEL: Final = f"{GROUP}/applied-pause"
"""On a Deployment that the operator has paused, because its pods may have the last copy. Do not edit it."""

KEPT_LABEL: Final = f"{GROUP}/kept"
"""On a Deployment that has outlived its store: the Unix time of the deletion, or "adopted". Do not edit it."""

CANARY_LABEL: Final = f"{GROUP}/canary"
"""Set it on a store. With "true", the store is upgraded before the others. With "false", it is not the first. With
"ignore", it is not the first, and its failure halts no upgrade (docs/production.md#how-stores-roll-out)."""

PAUSED_FOR_BEGINNING: Final = "true"
PAUSED_FOR_LAST_COPY: Final = "last-copy"

ACCEPT_LOSS_ANNOTATION: Final = f"{GROUP}/accept-topic-loss"
"""`ID` gives up the lost or replaced topic with this id. `ID@OFFSET` accepts a lost beginning, and `ID@TIME` a damaged
log (docs/operations.md#the-last-copy). All need `topic.allowDataLoss`, and another value has no effect. The operator
removes the annotation afterwards, or if nothing is lost."""

TAKE_OVER_ANNOTATION: Final = f"{GROUP}/take-over"
"""This resource takes over the log with this store id (docs/moving.md#take-over-a-topic). The operator removes the
annotation when that succeeds or fails."""

SCALE_MANAGER: Final = "sharedlogkv-autoscaler"
"""Field manager of `spec.replicas` of an autoscaled Deployment. `FIELD_MANAGER` owns the other fields."""

PAUSE_SCALING_ANNOTATION: Final = f"{GROUP}/pause-scaling"
"""With "true", the autoscaler does not change the number of replicas, but `kubectl scale` does."""

KEYS_VOLUME: Final = "topic-keys"
PEER_PORT: Final = 8081

# Entries of Secrets that manifests refer to. A mounted entry is a file of the same name.
ACCESS_ENTRY: Final = "access.json"
CA_ENTRY: Final = "ca.crt"
CERTIFICATE_ENTRY: Final = "tls.crt"
KEY_ENTRY: Final = "tls.key"
PEER_SECRET_ENTRY: Final = "peer-secret"
MONITOR_TOKEN_ENTRY: Final = "monitor-token"

# The variables that the operator needs in several places, such as to read them back from a Deployment.
ENV_LOG: Final = "SLKV_REPLICA_LOG"
ENV_FIRST_OFFSET: Final = "SLKV_REPLICA_FIRST_OFFSET"
ENV_LOST_REVISION: Final = "SLKV_REPLICA_LOST_REVISION"
ENV_OWNER: Final = "SLKV_REPLICA_OWNER"
ENV_WRITE_MODE: Final = "SLKV_REPLICA_WRITE_MODE"
ENV_ZONE: Final = "SLKV_REPLICA_ZONE"
ENV_ETCD_PORT: Final = "SLKV_REPLICA_ETCD_PORT"
ENV_TLS_CERTIFICATE_FILE: Final = "SLKV_REPLICA_TLS_CERTIFICATE_FILE"
ENV_KAFKA_TLS: Final = "SLKV_REPLICA_KAFKA_TLS"
ENV_KAFKA_SASL_MECHANISM: Final = "SLKV_REPLICA_KAFKA_SASL_MECHANISM"
ENV_KAFKA_SASL_USERNAME: Final = "SLKV_REPLICA_KAFKA_SASL_USERNAME"
ENV_KAFKA_OAUTH_TOKEN_URL: Final = "SLKV_REPLICA_KAFKA_OAUTH_TOKEN_URL"
ENV_KAFKA_OAUTH_SCOPE: Final = "SLKV_REPLICA_KAFKA_OAUTH_SCOPE"
ENV_KAFKA_OAUTH_AUDIENCE: Final = "SLKV_REPLICA_KAFKA_OAUTH_AUDIENCE"
ENV_KAFKA_SASL_EXTENSIONS: Final = "SLKV_REPLICA_KAFKA_SASL_EXTENSIONS"
ENV_KAFKA_AWS_ROLE_ARN: Final = "SLKV_REPLICA_KAFKA_AWS_ROLE_ARN"
ENV_KAFKA_AWS_REGION: Final = "SLKV_REPLICA_KAFKA_AWS_REGION"
ENV_KAFKA_GOOGLE_WORKLOAD_IDENTITY_PROVIDER: Final = "SLKV_REPLICA_KAFKA_GOOGLE_WORKLOAD_IDENTITY_PROVIDER"
ENV_KAFKA_GOOGLE_SERVICE_ACCOUNT_EMAIL: Final = "SLKV_REPLICA_KAFKA_GOOGLE_SERVICE_ACCOUNT_EMAIL"
ENV_KAFKA_CLIENT_PROPERTIES_FILE: Final = "SLKV_REPLICA_KAFKA_CLIENT_PROPERTIES_FILE"
ENV_AWAIT_RESTORE: Final = "SLKV_REPLICA_AWAIT_RESTORE"
ENV_ENCRYPTION_KEY: Final = "SLKV_REPLICA_ENCRYPTION_KEY"


def name_owner(cluster: str, namespace: str, resource_name: str) -> str:
    """Return the resource's name as a topic owner. It is unique among all clusters that share a Kafka."""
    return f"{cluster}/{namespace}/{resource_name}"
