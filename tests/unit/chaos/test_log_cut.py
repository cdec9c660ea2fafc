"""The testbed cuts a broker's log as a power failure does."""

import struct

import pytest

from tools.testbed import errors
from tools.testbed.kafka import cut_log

BATCHES = [struct.pack(">qi", first_offset, 5) + b"batch" for first_offset in (10, 13, 14)]


@pytest.fixture
def segment(tmp_path):
    (tmp_path / "topic-0").mkdir()
    (tmp_path / f"topic-0/{0:020}.log").write_bytes(b"closed")
    segment = tmp_path / f"topic-0/{10:020}.log"
    segment.write_bytes(b"".join(BATCHES))
    return segment


@pytest.mark.parametrize(("offset", "whole_batches"), [(10, 0), (11, 1), (13, 1), (14, 2), (15, 3)])
def test_only_the_batches_that_begin_before_the_offset_stay_whole(tmp_path, segment, offset, whole_batches):
    cut_log(tmp_path, "topic", offset)
    assert segment.read_bytes().count(b"batch") == whole_batches


@pytest.mark.parametrize(("topic", "offset"), [("topic", 9), ("other", 10)])
def test_a_closed_segment_and_an_unknown_topic_are_refused(tmp_path, segment, topic, offset):
    with pytest.raises(errors.TestbedError, match="no open segment"):
        cut_log(tmp_path, topic, offset)
    assert segment.read_bytes() == b"".join(BATCHES)
