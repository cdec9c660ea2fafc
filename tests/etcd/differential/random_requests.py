"""Random requests of etcd's API. They use few keys and leases, and revisions near the present one."""

from random import Random

from sharedlogkv_replica.etcd_api import messages_pb2 as pb

KEYS = (b"\x00", b"\x00\x01", b"a", b"a\x00", b"a/1", b"a/2", b"a0", b"b", b"\xff", b"\xff\xff")
"""At most eleven keys: etcd keeps the order of equal items only when it sorts twelve or fewer."""
BOUNDS = (*KEYS, b"\x00B", b"\x00Slkv/compact", b"a/", b"c", b"z" * 5000)
VALUES = (b"", b"\x00", b"1", b"2", b"10", b"v" * 300)
LEASES = (1, 2, -2, (1 << 63) - 1, -(1 << 63))
LONG_TTL_SECONDS = (100_000, 9_000_000_000)
"""No lease may expire during the test."""


class RandomRequests:
    """Draws requests. Some are invalid, or do not fit the state of the store.

    Attributes:
        revision: the present revision. The caller updates it.
    """

    def __init__(self, random: Random) -> None:
        self.revision = 1
        self._random = random

    def draw(self):
        """Return a request of the services KV, Lease or Watch."""
        weights = {
            self.range: 22,
            self.put: 22,
            self.delete: 4,
            self.txn: 30,
            self.compact: 2,
            self.grant: 5,
            self.other_lease_request: 9,
            self.create_watch: 5,
            self.cancel_watch: 2,
        }
        return self._random.choices(list(weights), list(weights.values()))[0]()

    def range(self):
        filters = ("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision")
        return pb.RangeRequest(
            **self._bounds(),
            limit=self._sometimes(0.4, 1, 1, 2, 3, -1, 1 << 62),
            revision=self._revision() if self._chance(0.25) else 0,
            sort_order=self._sometimes(0.003, 3, -1) or self._sometimes(0.4, 1, 2),
            sort_target=self._sometimes(0.003, 5, -1) or self._sometimes(0.4, 1, 2, 3, 4),
            serializable=self._chance(0.3),
            keys_only=self._chance(0.2),
            count_only=self._chance(0.1),
            **{name: self._revision() for name in filters if self._chance(0.08)},
        )

    def put(self):
        ignore_value, ignore_lease = self._chance(0.07), self._chance(0.07)
        large_bytes = self._sometimes(0.001, 1_600_000) or self._sometimes(0.005, 70_000)
        return pb.PutRequest(
            key=b"" if self._chance(0.003) else self._random.choice(KEYS),
            value=b"" if ignore_value and self._chance(0.9) else bytes(large_bytes) or self._random.choice(VALUES),
            lease=self._sometimes(0.03 if ignore_lease else 0.25, *LEASES),
            prev_kv=self._chance(0.4),
            ignore_value=ignore_value,
            ignore_lease=ignore_lease,
        )

    def delete(self):
        return pb.DeleteRangeRequest(**self._bounds(one_key_share=0.6), prev_kv=self._chance(0.5))

    def txn(self, depth=2, writes=None):
        writes = self._chance(0.75) if writes is None else writes
        request = pb.TxnRequest(compare=[self._compare() for _ in range(self._random.choice((0, 1, 1, 1, 2, 3)))])
        for operations in (request.success, request.failure):
            operations.extend(self._operation(depth, writes) for _ in range(self._random.choice((0, 1, 1, 2, 3))))
        if self._chance(0.01):  # near the limit of a list, of which nested lists get the rest
            read = pb.RequestOp(request_range=pb.RangeRequest(key=b"a", keys_only=True))
            request.success.extend([read] * self._random.randint(122, 129))
        return request

    def compact(self):
        return pb.CompactionRequest(revision=self._revision(), physical=self._chance(0.1))

    def grant(self):
        ttl = self._sometimes(0.05, 9_000_000_001) or self._random.choice(LONG_TTL_SECONDS)
        return pb.LeaseGrantRequest(ID=self._random.choice(LEASES), TTL=ttl)

    def other_lease_request(self):
        lease = self._random.choice((0, *LEASES))
        requests = (
            pb.LeaseRevokeRequest(ID=lease),
            pb.LeaseKeepAliveRequest(ID=lease),
            pb.LeaseTimeToLiveRequest(ID=lease),
            pb.LeaseTimeToLiveRequest(ID=lease, keys=True),
            pb.LeaseLeasesRequest(),
        )
        return self._random.choice(requests)

    def create_watch(self):
        create = pb.WatchCreateRequest(
            **self._bounds(),
            start_revision=max(0, min(self._revision(), self.revision + 3)) if self._chance(0.5) else 0,
            progress_notify=self._chance(0.2),
            filters=[kind for kind in (0, 1, 2) if self._chance(0.15)],
            prev_kv=self._chance(0.5),
            watch_id=self._sometimes(0.3, 1, 2, 3, 1 << 40),
            fragment=self._chance(0.2),
        )
        return pb.WatchRequest(create_request=create)

    def cancel_watch(self):
        return pb.WatchRequest(
            cancel_request=pb.WatchCancelRequest(watch_id=self._random.choice((1, 1, 1, 2, 2, 3, 1 << 40)))
        )

    def _operation(self, depth, writes):
        weights = {"range": 40, "put": 40 * writes, "delete": 10 * writes, "txn": 8 * depth, "empty": 0.2}
        match self._random.choices(list(weights), list(weights.values()))[0]:
            case "range":
                return pb.RequestOp(request_range=self.range())
            case "put":
                return pb.RequestOp(request_put=self.put())
            case "delete":
                return pb.RequestOp(request_delete_range=self.delete())
            case "txn":
                return pb.RequestOp(request_txn=self.txn(depth - 1, writes))
        return pb.RequestOp()

    def _compare(self):
        operands = [
            {"version": self._random.choice((-1, 0, 1, 2, 3))},
            {"create_revision": self._revision() if self._chance(0.6) else 0},
            {"mod_revision": self._revision() if self._chance(0.8) else 0},
            {"value": self._random.choice(VALUES)},
            {"lease": self._sometimes(0.6, *LEASES)},
        ]
        target = self._random.randrange(len(operands))
        operand = operands[target] if self._chance(0.95) else self._random.choice([{}, *operands])
        return pb.Compare(**self._bounds(one_key_share=0.7), result=self._random.randrange(4), target=target, **operand)

    def _bounds(self, one_key_share=0.3):
        if self._chance(0.003):
            return {"range_end": self._random.choice((b"", b"\x00", b"b"))}
        if self._chance(one_key_share):
            return {"key": self._random.choice(KEYS if self._chance(0.9) else BOUNDS)}
        key, end = sorted(self._random.choices(BOUNDS, k=2), reverse=self._chance(0.05))
        return {"key": key, "range_end": b"\x00" if self._chance(0.25) else end}

    def _revision(self):
        return self._sometimes(0.04, -1, -2, 1, 1 << 62) or self.revision + 1 - int(self._random.expovariate(0.15))

    def _chance(self, share):
        return self._random.random() < share

    def _sometimes(self, share, *choices):
        return self._random.choice(choices) if self._chance(share) else 0
