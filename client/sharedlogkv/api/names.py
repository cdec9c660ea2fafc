"""The names and numbers that several programs share. Names of the operator alone are in `core/constants.py`."""

from enum import StrEnum
from typing import Final

GROUP: Final = "sharedlog.dev"
PLURAL: Final = "sharedlogkvs"

STORE_LABEL: Final = f"{GROUP}/store"
"""On every child and pod: the name of the store."""

MOVE_LABEL: Final = f"{GROUP}/move"
"""On the second Deployment of a store that moves to another topic, and on its pods."""

PAUSED_ANNOTATION: Final = f"{GROUP}/paused"
"""With "true", running replicas continue, and the operator only updates the status. It revokes no token, and renews no
certificate. A deletion is still carried out."""

PLAN_ANNOTATION: Final = f"{GROUP}/plan"
"""With "true", the store is paused too. `status.plan` lists the pending changes of the topic and of each child."""

RESCUE_ANNOTATION: Final = f"{GROUP}/rescue"
"""`kubectl slkv rescue` keeps its request here. Do not edit it. The operator removes it when the rescue has ended."""

TRANSFER_ANNOTATION: Final = f"{GROUP}/transfer-leader"
"""The leader hands over to the pod with this name. The operator tries for 60 seconds, sends an event, and removes the
annotation."""

PLUGIN_MANAGER: Final = "slkv"
"""The field manager of the plugin's writes. Flux removes the fields of managers whose names begin with "kubectl"."""

KAFKA_AUDIENCES: Final = f"{GROUP}/kafka-audiences"
"""An annotation of a service account: the audiences for which the operator may request its tokens."""

CONTAINER: Final = "replica"
HTTP_PORT: Final = 8080
ADMIN_PORT: Final = 9090
ETCD_PORT: Final = 2379

ENV_TOPIC_ID: Final = "SLKV_REPLICA_TOPIC_ID"

NEARLY_FULL_RATIO: Final = 0.8
"""A store or a quota is nearly full once it has used this share of its limit."""


class Feature(StrEnum):
    """The abilities that earlier releases lack. A replica lists its own in `features` of `/status`."""

    HISTORY_STARTS = "historyStarts"
    ENCRYPTION = "encryption"
    MAX_TXN_OPS = "maxTxnOps"
    MOVE = "move"
    QUOTAS = "quotas"
    READ_LIMIT = "readLimit"
    RESCUE = "rescue"
    SERVICE_CERTIFICATE = "serviceCertificate"
    START_FROM = "startFrom"
    USER_MANAGEMENT = "userManagement"
    WRITE_LIMIT = "writeLimit"
