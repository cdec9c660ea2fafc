"""Valid calls of etcd's API, from which three targets make their seeds: the method, and its requests."""

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.fuzz.replica import HIDDEN_KEY
from tests.support.replica.access import token_of
from tests.support.replica.etcd import METHODS, delete, get, put, txn

_SHOP = {"key": b"shop/", "range_end": b"shop0"}
_LEADER = {"name": b"shop/e", "key": b"shop/e/7", "rev": 5, "lease": 7}
_COMPARES = [pb.Compare(key=b"shop/a", target="VALUE", value=b"red"), pb.Compare(result="GREATER", version=0, **_SHOP)]
_FIELDS = [
    ("Range", [{"key": HIDDEN_KEY.encode()}]),
    (
        "Range",
        [{"limit": 2, "revision": 3, "sort_order": "DESCEND", "sort_target": "MOD", "serializable": True, **_SHOP}],
    ),
    ("Put", [{"key": b"shop/b", "value": b"blue", "prev_kv": True}]),
    ("Put", [{"key": b"shop/a", "lease": 7, "ignore_value": True}]),
    ("DeleteRange", [{"key": b"shop/b", "range_end": b"shop/c", "prev_kv": True}]),
    ("Txn", [{"compare": _COMPARES, "success": [put(b"shop/t"), txn(failure=[get(**_SHOP), delete(b"shop/b")])]}]),
    ("Compact", [{"revision": 2}]),
    ("LeaseGrant", [{"ID": 7, "TTL": 60}]),
    ("LeaseKeepAlive", [{"ID": 7}, {"ID": -1}]),
    ("LeaseTimeToLive", [{"ID": 7, "keys": True}]),
    ("LeaseRevoke", [{"ID": 7}]),
    (
        "Watch",
        [
            {"create_request": {"start_revision": 1, "prev_kv": True, "filters": ["NODELETE"], **_SHOP}},
            {"progress_request": {}},
            {"cancel_request": {"watch_id": 0}},
        ],
    ),
    ("Authenticate", [{"name": "shop", "password": token_of("shop")}]),
    ("MemberList", [{"linearizable": True}]),
    ("Lock", [{"name": b"shop/l", "lease": 7}]),
    ("Campaign", [{"name": b"shop/e", "lease": 7, "value": b"me"}]),
    ("Proclaim", [{"leader": _LEADER, "value": b"still me"}]),
    ("Observe", [{"name": b"shop/e"}]),
]
EXAMPLES = [(METHODS[name], [METHODS[name].request(**fields) for fields in requests]) for name, requests in _FIELDS]
