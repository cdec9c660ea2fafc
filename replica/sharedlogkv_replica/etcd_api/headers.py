"""The header of every response. All replicas of a store report the same cluster id and the same member id."""

import hashlib
from typing import final

from google.protobuf.message import Message

from sharedlogkv_replica.etcd_api.encoding import encode_field, encode_number
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.service.state import StoreState


@final
class ResponseHeaders:
    """Encodes headers. The ids derive from the id of the log, so they are known while the replica is ready.

    They change with a move, because the terms begin anew. Within one cluster id, Patroni refuses a lower term for good.
    """

    def __init__(self, state: StoreState) -> None:
        self._state = state
        self._log_id = ""
        self._encoded_ids = b""
        self._last = b""  # most headers are equal to the previous one
        self._last_revision = self._last_term = -1

    @property
    def member_id(self) -> int:
        """Id of the only member."""
        return _derive_id(self._state.log_id, b"member")

    def encode(self, revision: int) -> bytes:
        """Return a `ResponseHeader` as field 1, which it is in every response."""
        log_id, term = self._state.log_id, self._state.term
        if log_id != self._log_id:
            self._log_id, self._last_revision = log_id, -1
            self._encoded_ids = encode_number(1, _derive_id(log_id, b"cluster")) + encode_number(2, self.member_id)
        if revision != self._last_revision or term != self._last_term:
            self._last_revision, self._last_term = revision, term
            self._last = encode_field(1, self._encoded_ids + encode_number(3, revision) + encode_number(4, term))
        return self._last

    def respond(self, call: RpcCall, revision: int, response: Message) -> None:
        """End a call with `response`, which has no header yet."""
        call.respond(self.encode(revision) + response.SerializeToString())


def _derive_id(log_id: str, purpose: bytes) -> int:
    """Return a positive number of 63 bits, because some clients have only signed numbers."""
    digest = hashlib.blake2b(log_id.encode(), digest_size=8, person=purpose).digest()
    return int.from_bytes(digest, "big") >> 1 or 1
