"""All differences from etcd that the comparison accepts. `etcd_api/__init__.py` tells them to users.

Not sent (`is_left_out`):
    1. A transaction that writes a key and also deletes it, by a deletion that is nested or has no upper bound. etcd
       overlooks some of these conflicts, and gives the key two changes at one revision. We refuse all of them.
    2. A put with `ignore_value` and a lease, outside of a transaction. If both the key and the lease are missing, etcd
       names the lease, and we name the key, as etcd does within a transaction.
    3. A transaction that is too large, and has several changes. If it also has a duplicate key, etcd names that fault,
       and we name the size.

Never drawn (`random_requests.py`):
    4. Puts of reserved or overlong keys, unknown kinds of compares, and watches from a negative revision.
       We refuse them, and also transactions above our limits, such as one that writes and returns 8 MiB.

Changed for etcd (`adapt_for_etcd`):
    5. With a sort target, a limit and no sort order, etcd sorts only the first keys. We sort the whole range, as etcd
       does for the order `ASCEND`.

Not compared (`normalize`):
    6. The ids of cluster and member, and the term.
    7. The order of leases and of their keys, which is arbitrary in etcd, and the seconds that a lease has lived.
    8. The `prev_kv` of an event at the compact revision. etcd has lost it. We send it if the watch started earlier.
    9. How events are grouped into responses, if no transaction is split (`connection.py`).
    10. A watch that has ended as compacted keeps its id in etcd until the client cancels it (`connection.py`).
"""

import copy
import itertools

from sharedlogkv_replica.etcd_api import messages_pb2 as pb

_LONGEST_LIFE_SECONDS = 3600
_WRITE_LIMIT_BYTES = 3 << 19


def is_left_out(request):
    """Return whether `request` is one on which etcd and we are known to differ."""
    if isinstance(request, pb.PutRequest):
        return bool(request.ignore_value and request.lease and not request.value)
    if not isinstance(request, pb.TxnRequest):
        return False
    operations = list(_walk(request))
    puts = [(path, each.request_put.key) for path, each in operations if each.HasField("request_put")]
    deletes = [(path, each.request_delete_range) for path, each in operations if each.HasField("request_delete_range")]
    if request.ByteSize() > _WRITE_LIMIT_BYTES and len(puts) + len(deletes) > 1:
        return True
    return any(
        (len(delete_path) > 1 or delete.range_end == b"\x00")
        and _covers(delete, key)
        and _run_together(put_path, delete_path)
        for (put_path, key), (delete_path, delete) in itertools.product(puts, deletes)
    )


def adapt_for_etcd(request):
    """Return the request to which etcd must answer as we answer to `request`."""
    request = copy.deepcopy(request)
    ranges = [request] if isinstance(request, pb.RangeRequest) else []
    if isinstance(request, pb.TxnRequest):
        ranges = [each.request_range for _, each in _walk(request) if each.HasField("request_range")]
    for each in ranges:
        if each.sort_target and each.limit > 0 and not each.sort_order:
            each.sort_order = pb.RangeRequest.ASCEND
    return request


def normalize(message, *, compact_revision):
    """Remove from a response or an event what is not compared, and return it."""
    if isinstance(message, pb.Event):
        if message.kv.mod_revision <= compact_revision:
            message.ClearField("prev_kv")
        return message
    for field in ("cluster_id", "member_id", "raft_term"):
        message.header.ClearField(field)
    if isinstance(message, pb.LeaseLeasesResponse):
        message.leases.sort(key=lambda lease: lease.ID)
    if isinstance(message, pb.LeaseTimeToLiveResponse):
        message.keys.sort()
        if message.grantedTTL and 0 <= message.grantedTTL - message.TTL < _LONGEST_LIFE_SECONDS:
            message.TTL = message.grantedTTL
    return message


def _walk(request, path=()):
    """Yield each operation with its path: for each level, the list and the place in it."""
    for name in ("success", "failure"):
        for index, operation in enumerate(getattr(request, name)):
            yield (*path, (name, index)), operation
            if operation.HasField("request_txn"):
                yield from _walk(operation.request_txn, (*path, (name, index)))


def _run_together(path, other_path):
    return next(one[0] == other[0] for one, other in zip(path, other_path, strict=False) if one != other)


def _covers(delete, key):
    if not delete.range_end:
        return key == delete.key
    return delete.key <= key and (delete.range_end == b"\x00" or key < delete.range_end)
