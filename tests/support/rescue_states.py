"""Resources, replicas and files, as `kubectl slkv rescue` sees them."""

from types import SimpleNamespace

from sharedlogkv.api.names import RESCUE_ANNOTATION
from sharedlogkv.api.rescue import RescueRequest
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.plugin.rescue.encryption import STAYS_PLAIN
from sharedlogkv.cli.plugin.rescue.observation import Observation
from sharedlogkv.cli.plugin.rescue.plan import RescueFile, build_plan, needs_rescue
from sharedlogkv.cli.plugin.rescue.progress import Progress, describe_content
from tests.support.operator.statuses import parse_replica_status

NEW_FILE = RescueFile("/rescue.slkv.gz")
HEADER = Header(7, "", 3, store="s", store_name="cluster/shop/orders")
SAVED = NEW_FILE._replace(header=HEADER)
MOVE = {"topic": {"name": "shop.next"}}
REQUEST = RescueRequest("old", "run", SAVED.path, describe_content(HEADER), MOVE)


def build_progress(request=None, *, name="shop.orders", reason="Verified", has_switched=False, **spec):
    annotations = {RESCUE_ANNOTATION: request.encode()} if request else {}
    metadata = {"name": "orders", "namespace": "shop", "generation": 1, "annotations": annotations}
    status = {
        "topic": {"id": "old", "name": name},
        "conditions": [{"type": "TopicReady", "reason": reason, "observedGeneration": 1}],
    }
    if has_switched:
        status |= {"topic": {"id": "new", "name": "shop.next"}, "rescue": {"topicId": "old", "state": "Restoring"}}
    spec = {"kafka": {"bootstrapServers": "old:9092"}, "topic": {}, "writeMode": "Leader", **spec}
    return Progress({"metadata": metadata, "spec": spec, "status": status})


def replica(revision=7, *, position=0, complete=True, lost=False, detached=False, unavailable_seconds=0, **members):
    document = {
        "features": ["rescue", "encryption", "move"],
        "writeMode": "Leader",
        "ready": True,
        "reason": "Serving",
        "message": "serving",
        "writes": "Stopped",
        "map": {"complete": complete, "lastCopy": lost or detached, "detached": detached},
        "store": {"id": "s", "revision": revision, "keys": 3},
        "log": {"position": position, "lagSeconds": 0, "unavailableSeconds": unavailable_seconds},
        "restore": {"state": "None"},
    }
    return parse_replica_status(document | members)


def plan(progress, seen, changes=None, file=NEW_FILE, encryption=STAYS_PLAIN, *, is_in_place=True):
    """Return the plan, or None if the store needs no rescue."""
    if not needs_rescue(progress, seen, changes or {}, encryption):
        return None
    arguments = SimpleNamespace(changes=changes or {}, allow_data_loss=False)
    return build_plan(progress, seen, arguments, file, encryption, is_in_place=is_in_place)


def observe(*statuses, **silent):
    return Observation(dict(zip("abcd", statuses, strict=False)), silent)
