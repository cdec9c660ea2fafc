"""etcd's service `KV`, and our own method `RaiseRevision`.

Most ranges and puts have no options. The size of such a request shows this, which is faster than reading each field.
"""

import functools
from typing import Final, final

from sharedlogkv_replica.core.writes.branch_rules import only_reads
from sharedlogkv_replica.core.writes.branches import Branch, NestedResult
from sharedlogkv_replica.core.writes.transactions import (
    MAX_RAISED_REVISION,
    BranchResult,
    Compact,
    Put,
    RaiseRevision,
    TransactionResult,
)
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api import requests
from sharedlogkv_replica.etcd_api.encoding import measure_field
from sharedlogkv_replica.etcd_api.headers import ResponseHeaders
from sharedlogkv_replica.etcd_api.range_stream import RangeStream
from sharedlogkv_replica.etcd_api.responses import send_key, send_result
from sharedlogkv_replica.etcd_api.runner import AfterBranch, AfterWrite, Runner
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.grpc_server.status import OUT_OF_RANGE, StatusError
from sharedlogkv_replica.service.deletions import Deletion
from sharedlogkv_replica.service.service import Service

_FLAG_BYTES: Final = 2
# Bound once, because protobuf makes a new method object for each use.
_parse_range: Final = pb.RangeRequest.FromString
_parse_put: Final = pb.PutRequest.FromString


@final
class KvHandlers:
    """The handlers of the service. `max_operations` is the limit for `requests.parse_txn`."""

    def __init__(self, service: Service, headers: ResponseHeaders, runner: Runner, *, max_operations: int) -> None:
        self._max_operations = max_operations
        self._service = service
        self._headers = headers
        self._runner = runner
        # Bound once, because compiled code makes a new object for each use of a method as a value.
        self._after_step: AfterBranch = self._respond_with_step
        self._after_txn: AfterBranch = self._respond_with_txn
        self._after_put: AfterWrite = self._respond_with_header

    def range(self, call: RpcCall, message: bytes) -> None:
        """Read a key or a range."""
        request = _parse_range(message)
        key, is_linearizable = request.key, not request.serializable
        has_only_key = key and len(message) == measure_field(len(key)) + (0 if is_linearizable else _FLAG_BYTES)
        if has_only_key and self._service.reads.can_answer_now(call, is_linearizable=is_linearizable):
            found = self._service.branch_reads.read_current_key(call, key)
            send_key(call, self._headers.encode(self._service.state.revision), key, found)
        else:
            branch = Branch((), (requests.parse_range(request, is_in_txn=False),))
            self._runner.read(call, branch, self._after_step, is_linearizable=is_linearizable)

    def range_stream(self, call: RpcCall, message: bytes) -> None:
        """Read a range, and send it in chunks."""
        request = _parse_range(message)
        stream = RangeStream(call, requests.parse_range(request, is_in_txn=False), self._headers, self._runner)
        stream.read_page(is_linearizable=not request.serializable)

    def put(self, call: RpcCall, message: bytes) -> None:
        """Write a key. Without options, send the HTTP API's `Put`, which a leader of an older release also knows."""
        request = _parse_put(message)
        key, value = request.key, request.value
        if key and len(message) == measure_field(len(key)) + measure_field(len(value)):
            self._runner.check_write_size(message)
            self._runner.put(call, key, value, self._after_put)
            return
        update = requests.parse_put(request)
        self._runner.check_write_size(message)
        if update.returns_previous or update.keeps_value or update.keeps_lease:
            self._runner.run(call, Branch((), (update,)), self._after_step)
        else:
            self._runner.write(call, Put(update.key, update.value, update.lease), self._after_put)

    def delete_range(self, call: RpcCall, message: bytes) -> None:
        """Delete a key or a range."""
        deletion = Deletion(self._service.guard, call, requests.parse_delete(pb.DeleteRangeRequest.FromString(message)))
        self._runner.check_write_size(message)
        read = deletion.build_read()
        if read is None:
            self._delete_part(call, deletion)
        else:
            self._runner.run(call, read, functools.partial(self._begin_deletion, deletion))

    def _begin_deletion(self, deletion: Deletion, call: RpcCall, read: BranchResult) -> None:
        deletion.note_read(read)
        call.held_bytes = deletion.held_bytes
        self._delete_part(call, deletion)

    def _delete_part(self, call: RpcCall, deletion: Deletion) -> None:
        self._runner.run(call, deletion.next_part(), functools.partial(self._continue_deletion, deletion))

    def _continue_deletion(self, deletion: Deletion, call: RpcCall, part: BranchResult) -> None:
        result = deletion.add(part)
        call.held_bytes = deletion.held_bytes
        if result is None:
            self._delete_part(call, deletion)
        else:
            send_result(call, self._headers.encode(result.revision), result)

    def txn(self, call: RpcCall, message: bytes) -> None:
        """Run a transaction."""
        request = pb.TxnRequest.FromString(message)
        branch = requests.parse_txn(request, self._max_operations)
        if only_reads(branch):
            self._runner.read(call, branch, self._after_txn, is_linearizable=not requests.is_serializable(request))
        else:
            self._runner.check_write_size(message)
            self._runner.run(call, branch, self._after_txn)

    def compact(self, call: RpcCall, message: bytes) -> None:
        """Refuse reads and watches below a revision. The response comes when this replica refuses them."""
        revision = pb.CompactionRequest.FromString(message).revision
        self._run_command(call, Compact(revision), functools.partial(self._await_compaction, revision))

    def raise_revision(self, call: RpcCall, message: bytes) -> None:
        """Raise the store's revision, so that it can continue the revisions of an etcd."""
        revision = pb.RaiseRevisionRequest.FromString(message).revision
        if not 0 < revision <= MAX_RAISED_REVISION:
            raise StatusError(OUT_OF_RANGE, f"the revision {revision} is not between 1 and {MAX_RAISED_REVISION}")
        self._run_command(call, RaiseRevision(revision), self._respond_with_header)

    def _run_command(self, call: RpcCall, command: Compact | RaiseRevision, then: AfterWrite) -> None:
        """Send a write that affects all users and can't be undone, after its line in the audit log."""
        self._service.guard.audit.record_command(call, query=b"revision=%d" % command.revision)
        self._runner.write(call, command, then)

    def _await_compaction(self, revision: int, call: RpcCall, result: TransactionResult) -> None:
        wait = self._service.reads.begin_after_compaction(revision, call.deadline)
        self._runner.wait(call, wait, functools.partial(self._respond_with_header, call, result))

    def _respond_with_header(self, call: RpcCall, result: TransactionResult) -> None:
        call.respond(self._headers.encode(result.revision))

    def _respond_with_step(self, call: RpcCall, result: BranchResult) -> None:
        send_result(call, self._headers.encode(result.revision), result.steps[0])

    def _respond_with_txn(self, call: RpcCall, result: BranchResult) -> None:
        send_result(call, self._headers.encode(result.revision), NestedResult(result.succeeded, result.steps))
