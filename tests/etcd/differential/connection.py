"""A client of one server, which returns plain answers, and knows when a stream of watches has nothing more to say."""

import collections
import queue
import threading
import time
from typing import NamedTuple

import grpc

from sharedlogkv_replica.etcd_api import messages_pb2 as pb

TIMEOUT_SECONDS = 60
_POLL_SECONDS = 0.02
_METHODS = {
    pb.RangeRequest: ("KV/Range", pb.RangeResponse),
    pb.PutRequest: ("KV/Put", pb.PutResponse),
    pb.DeleteRangeRequest: ("KV/DeleteRange", pb.DeleteRangeResponse),
    pb.TxnRequest: ("KV/Txn", pb.TxnResponse),
    pb.CompactionRequest: ("KV/Compact", pb.CompactionResponse),
    pb.LeaseGrantRequest: ("Lease/LeaseGrant", pb.LeaseGrantResponse),
    pb.LeaseRevokeRequest: ("Lease/LeaseRevoke", pb.LeaseRevokeResponse),
    pb.LeaseKeepAliveRequest: ("Lease/LeaseKeepAlive", pb.LeaseKeepAliveResponse),
    pb.LeaseTimeToLiveRequest: ("Lease/LeaseTimeToLive", pb.LeaseTimeToLiveResponse),
    pb.LeaseLeasesRequest: ("Lease/LeaseLeases", pb.LeaseLeasesResponse),
}
_EMPTY_WATCH = pb.WatchRequest(create_request=pb.WatchCreateRequest(key=b"b", range_end=b"a"))
_PROGRESS = pb.WatchRequest(progress_request=pb.WatchProgressRequest())


class Refusal(NamedTuple):
    """The status of a call that has failed."""

    code: str
    text: str


class Connection:
    """A gRPC connection to the server at `url`."""

    def __init__(self, url):
        options = [("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1)]
        self.channel = grpc.insecure_channel(url.removeprefix("http://"), options)

    def close(self):
        self.channel.close()

    def call(self, request):
        """Return the response to a request of the services KV or Lease, or a `Refusal`."""
        method, response_class = _METHODS[type(request)]
        path, message = f"/etcdserverpb.{method}", request.SerializeToString()
        try:
            if isinstance(request, pb.LeaseKeepAliveRequest):
                (answer,) = self.channel.stream_stream(path)(iter([message]), timeout=TIMEOUT_SECONDS)
            else:
                answer = self.channel.unary_unary(path)(message, timeout=TIMEOUT_SECONDS)
        except grpc.RpcError as error:
            return Refusal(error.code().name, error.details())
        return response_class.FromString(answer)


class WatchStream:
    """One stream of watches. It asserts that no revision is split, and that no event comes behind its progress."""

    def __init__(self, connection):
        self._requests, self._responses = queue.SimpleQueue(), queue.SimpleQueue()
        self._call = connection.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter(self._requests.get, None))
        self._reader = threading.Thread(target=self._read)
        self._reader.start()
        self._answers = []
        self._news = collections.defaultdict(list)  # by watch id
        self._complete_through = {}  # for each watch, the revision up to which no further event may come
        self._compacted = []
        self._progress = 0

    def close(self):
        self._requests.put(None)
        self._call.cancel()
        self._reader.join()

    def ask(self, request):
        """Return the answers to a request that creates or cancels a watch. There may be none.

        Servers answer in order, so the refusal of an empty watch marks the end. A creation has exactly one answer.
        """
        is_creation = request.HasField("create_request")
        for each in [request] if is_creation else [request, _EMPTY_WATCH]:
            self._requests.put(each.SerializeToString())
        while not (self._answers and self._answers[-1].created):
            self._receive(self._responses.get(timeout=TIMEOUT_SECONDS))
        answers, self._answers = self._answers, []
        return answers if is_creation else answers[:-1]

    def read_through(self, revision):
        """Return the new events of each watch up to `revision`, or the response that has ended it as compacted.

        The revision must be newer than the last watch, and no watch may start after it.
        """
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while self._progress < revision:
            assert time.monotonic() < deadline, f"no progress up to {revision}, but only {self._progress}"
            self._cancel_compacted()  # otherwise etcd answers no request for progress
            self._requests.put(_PROGRESS.SerializeToString())  # it gets no answer while a watch is behind
            try:
                while self._progress < revision:
                    self._receive(self._responses.get(timeout=_POLL_SECONDS))
            except queue.Empty:
                continue
        self._cancel_compacted()
        news, self._news = self._news, collections.defaultdict(list)
        return dict(news)

    def _cancel_compacted(self):
        while self._compacted:
            self.ask(pb.WatchRequest(cancel_request=pb.WatchCancelRequest(watch_id=self._compacted.pop())))

    def _read(self):
        try:
            for message in self._call:
                self._responses.put(pb.WatchResponse.FromString(message))
        except grpc.RpcError as error:
            self._responses.put(Refusal(error.code().name, error.details()))

    def _receive(self, response):
        assert isinstance(response, pb.WatchResponse), f"the stream has ended: {response}"
        watch_id = response.watch_id
        if response.compact_revision:
            self._compacted.append(watch_id)
            self._news[watch_id].append(response)
        elif response.created or response.canceled:
            self._complete_through[watch_id] = 0
            self._answers.append(response)
        elif response.events:
            assert response.events[0].kv.mod_revision > self._complete_through[watch_id], f"too late: {response}"
            self._complete_through[watch_id] = response.events[-1].kv.mod_revision - response.fragment
            self._news[watch_id] += response.events
        elif watch_id == -1:
            self._progress = response.header.revision
        else:
            self._complete_through[watch_id] = response.header.revision
