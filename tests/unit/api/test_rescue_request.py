"""The annotation of a rescue has the same members in all releases."""

import json

import pytest

from sharedlogkv.api.names import RESCUE_ANNOTATION
from sharedlogkv.api.rescue import RescueRequest

MEMBERS = {
    "topicId": "old",
    "run": "r1",
    "file": "/home/caf\udce9/rescue.slkv",  # a path that is not UTF-8
    "content": "store s at revision 5 with 2 keys",
    "changes": {"topic": {"name": "next"}},
    "to": "kafka:9092/next",
    "undo": {"topic": {"name": None}},
    "key": "keys/a",
    "fileSecret": "shop-rescue-key",
    "plainTopics": ["old at kafka:9092"],
    "retiredKeys": ["keys/b"],
    "cancelling": True,
}


def test_a_request_keeps_all_known_members_and_ignores_others() -> None:
    request = RescueRequest.parse({RESCUE_ANNOTATION: json.dumps({**MEMBERS, "ofALaterRelease": 1})})
    assert request is not None
    assert json.loads(request.encode()) == MEMBERS


def test_empty_members_are_left_out_because_earlier_operators_would_take_them_as_set() -> None:
    request = RescueRequest("old", changes={}, undo={}, to="", plain_topics=())
    assert json.loads(request.encode()) == {"topicId": "old"}


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"topicId": 1}', pytest.param("[" * 100_000, id="deep")])
def test_other_text_is_no_request(text: str) -> None:
    assert RescueRequest.parse({RESCUE_ANNOTATION: text}) is None
