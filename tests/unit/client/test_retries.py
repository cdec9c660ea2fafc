"""The attempts of one call, in virtual time."""

import asyncio
import itertools
import math

import pytest

from sharedlogkv.client import ConditionFailed, LeaseNotFound, OutcomeUnknown, Unavailable
from sharedlogkv.client.messages import Answer, Request
from sharedlogkv.client.retries import PARALLEL_ATTEMPTS, Call, Endpoints
from tests.support import virtual_time

READ = Request("GET", "/")
WRITE = Request("PUT", "/").with_idempotency_key()
PLAIN_WRITE = Request("PUT", "/", is_write=True)
HUNG = (math.inf, None)
REPLAYED = {"Idempotency-Replayed": "true"}


class Script:
    """Gives each attempt the next outcome: its delay, and its error or header. The last outcome repeats."""

    def __init__(self, *outcomes):
        self._outcomes = itertools.chain(outcomes, itertools.repeat(outcomes[-1]))
        self.starts = []
        self.running = self.most_running = 0

    async def _send(self, attempt):
        seconds, outcome = next(self._outcomes)
        self.starts.append(attempt.started_at)
        self.running += 1
        self.most_running = max(self.most_running, self.running)
        try:
            await asyncio.sleep(min(seconds, attempt.timeout_seconds))
        finally:
            self.running -= 1
        if seconds > attempt.timeout_seconds:
            raise OutcomeUnknown("no answer")
        if isinstance(outcome, Exception):
            raise outcome
        return Answer(outcome, b"", attempt.endpoint, attempt.started_at)

    def call(self, request, *, hedge_seconds=1.0):
        async def run():
            settings = {"pauses": itertools.repeat(0.5), "timeout_seconds": 18, "hedge_seconds": hedge_seconds}
            try:
                return await Call(request, self._send, Endpoints(1), on_trouble=lambda _: None, **settings).run()
            finally:
                await asyncio.sleep(0)
                assert self.running == 0

        return virtual_time.run(run())


def test_a_read_passes_many_hung_connections_with_few_at_a_time():
    script = Script(*[HUNG] * 12, (0.1, {}))
    assert script.call(READ).sent_at == script.starts[-1] <= 13
    assert script.most_running == PARALLEL_ATTEMPTS


def test_the_first_attempt_of_a_read_outlives_its_hedges_at_a_slow_store():
    assert Script((5.5, {})).call(READ).sent_at == 0


def test_a_write_passes_hung_connections_and_counts_from_its_first_attempt():
    script = Script(*[HUNG] * 6, (0.1, {}))
    assert script.call(WRITE, hedge_seconds=2).sent_at == 0
    assert script.most_running == PARALLEL_ATTEMPTS


def test_a_write_without_an_idempotency_key_is_not_hedged():
    script = Script(HUNG, (0.1, {}))
    with pytest.raises(OutcomeUnknown):
        script.call(PLAIN_WRITE)
    assert script.starts == [0]


def test_hedges_do_not_put_a_write_in_doubt_that_is_slowly_turned_away():
    with pytest.raises(Unavailable):
        Script((5, Unavailable("no-leader"))).call(WRITE, hedge_seconds=2)


def test_a_replay_yields_to_the_attempt_that_has_the_results():
    assert not Script((1.5, {}), (0.1, REPLAYED)).call(WRITE).is_replayed
    assert Script(HUNG, (0.1, REPLAYED)).call(WRITE).is_replayed


@pytest.mark.parametrize(
    ("first", "refusal", "expected"),
    [
        (HUNG, LeaseNotFound, OutcomeUnknown),
        (HUNG, ConditionFailed, ConditionFailed),
        ((3, LeaseNotFound("")), LeaseNotFound, LeaseNotFound),
    ],
)
def test_the_refusal_of_a_hedge_counts_only_if_it_settles_all_attempts(first, refusal, expected):
    with pytest.raises(expected):
        Script(first, (0.1, refusal(""))).call(WRITE)


def test_retry_after_delays_the_retry_and_reaches_a_caller_who_retries_later():
    throttled = Unavailable("throttled")
    throttled.retry_after_seconds = 10
    script = Script((0, throttled))
    with pytest.raises(Unavailable) as raised:
        script.call(WRITE)
    assert (script.starts, raised.value.retry_after_seconds) == ([0, 10.5], 10)
