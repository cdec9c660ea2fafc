"""Sends the same requests to etcd and to another server, and asserts that they answer alike."""

import collections
import contextlib
import re

from google.protobuf import text_format

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.etcd.differential.connection import Refusal, WatchStream
from tests.etcd.differential.differences import adapt_for_etcd, is_left_out, normalize
from tests.etcd.differential.random_requests import LEASES, LONG_TTL_SECONDS, RandomRequests

_ALL_KEYS = {"key": b"\x00", "range_end": b"\x00"}
_TICK = pb.PutRequest(key=b"tick")
"""A write that only raises the revision."""


def align_revisions(*connections):
    """Bring empty stores to the same revision. A contested first election makes ours begin higher."""
    highest = max(connection.call(_TICK).header.revision for connection in connections) + 1
    for connection in connections:
        while connection.call(_TICK).header.revision < highest:
            pass
        connection.call(pb.DeleteRangeRequest(key=_TICK.key))


class Comparison:
    """Compares a server's answers with etcd's. With `subject_is_etcd`, both get the same adapted requests.

    Attributes:
        outcomes: number of the random requests so far, by their class and their error text.
        event_count: number of the events that were compared.
    """

    def __init__(self, etcd, *, subject_is_etcd):
        self.outcomes = collections.Counter()
        self.event_count = 0
        self._etcd, self._subject_is_etcd = etcd, subject_is_etcd
        self._revision = self._compact_revision = self._latest_start = 0
        self._transcript = []

    def run(self, subject, random, request_count):
        """Empty both stores, and compare random requests through the connection `subject`."""
        self._subject, requests = subject, RandomRequests(random)
        self._empty_stores()
        for lease in random.sample(LEASES, 3):
            self._call(pb.LeaseGrantRequest(ID=lease, TTL=LONG_TTL_SECONDS[0]))
        with contextlib.closing(WatchStream(self._etcd)) as one, contextlib.closing(WatchStream(subject)) as other:
            self._streams = one, other
            self._watch(pb.WatchRequest(create_request=pb.WatchCreateRequest(**_ALL_KEYS, prev_kv=True)))
            for _ in range(request_count):
                requests.revision = self._revision
                while is_left_out(request := requests.draw()):
                    pass
                self.outcomes[type(request).__name__, self._send(request)] += 1
            self._compare_events()
        self._call(pb.RangeRequest(**_ALL_KEYS))

    def _empty_stores(self):
        """Leave nothing of earlier runs but the revision, so that the requests of one run explain its failure."""
        self._transcript = []
        for lease in LEASES:
            self._call(pb.LeaseRevokeRequest(ID=lease))
        self._call(pb.DeleteRangeRequest(**_ALL_KEYS))
        self._call(_TICK)
        self._call(pb.CompactionRequest(revision=self._revision))

    def _send(self, request):
        """Compare one request, and return the text of its refusal, if any."""
        if isinstance(request, pb.WatchRequest):
            return self._watch(request)
        if isinstance(request, pb.CompactionRequest):
            self._compare_events()  # a watch that is behind would end as compacted
        answer = self._call(request)
        return answer.text if isinstance(answer, Refusal) else ""

    def _call(self, request):
        self._transcript.append(request)
        adapted = adapt_for_etcd(request)
        expected, actual = self._etcd.call(adapted), self._subject.call(adapted if self._subject_is_etcd else request)
        self._require_equal([expected], [actual])
        if not isinstance(expected, Refusal):
            self._revision = expected.header.revision
            if isinstance(request, pb.CompactionRequest):
                self._compact_revision = request.revision
        return expected

    def _watch(self, request):
        if request.HasField("cancel_request"):
            self._compare_events()  # events that are not sent yet would be dropped
        self._transcript.append(request)
        expected, actual = (stream.ask(request) for stream in self._streams)
        self._require_equal(expected, actual)
        start = request.create_request.start_revision
        self._latest_start = max(self._latest_start, start)
        if 0 < start < self._compact_revision:
            self._compare_events()  # the watch ends, and its id becomes free
        return expected[0].cancel_reason if expected else "no such watch"

    def _compare_events(self):
        self._call(_TICK)
        while self._revision < self._latest_start:
            self._call(_TICK)
        expected, actual = (stream.read_through(self._revision) for stream in self._streams)
        for watch_id in expected.keys() | actual.keys():
            self._require_equal(expected.get(watch_id, []), actual.get(watch_id, []), f"watch {watch_id}")
            self.event_count += len(actual[watch_id])

    def _require_equal(self, expected, actual, subject="the last request"):
        for message in (*expected, *actual):
            if not isinstance(message, Refusal):
                normalize(message, compact_revision=self._compact_revision)
        if expected != actual:
            lines = ["requests:", *map(_render, self._transcript), f"etcd, for {subject}:", *map(_render, expected)]
            raise AssertionError("\n".join([*lines, "the server under test:", *map(_render, actual)]))


def _render(message):
    if isinstance(message, Refusal):
        return f"  {message}"
    text = text_format.MessageToString(message, as_one_line=True)
    return f"  {type(message).__name__} " + re.sub(r"(\\000|\w)\1{20,}", r"\1\1\1...", text)
