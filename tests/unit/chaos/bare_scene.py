"""A scene of the chaos tests without brokers and replicas."""

import random
from typing import Any

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos.history import Recorder
from tests.chaos.scene import Scene


def bare_scene(recorder: Recorder, *, watch: Any = None, write_mode: WriteMode = WriteMode.LEADER) -> Scene:
    """Return a scene that writes its history to `recorder`. `watch` stands for the reader of the log."""
    nothing: Any = None
    return Scene(
        testbed="",
        folder=recorder.path.parent,
        kafka=nothing,
        brokers=0,
        topic="t",
        replicas=[],
        spare=nothing,
        clients=nothing,
        recorder=recorder,
        watch=watch,
        chance=random.Random(0),
        write_mode=write_mode,
        breaches=[],
        say=lambda _: None,
    )
