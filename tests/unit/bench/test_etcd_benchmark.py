"""The report of etcd's benchmark program counts only if all requests have succeeded."""

import pytest

from tests.bench.errors import BenchError
from tests.bench.etcd_benchmark import parse_report
from tests.bench.load import Load

REPORT = """
Summary:
  Total:\t{seconds} secs.
  Requests/sec:\t500

Latency distribution:
  50% in 2.5e-05 secs.
  99% in 0.004 secs.
  99.9% in 0.5 secs.
"""
GOOD = REPORT.format(seconds=2)


def test_the_last_summary_counts():
    output = f"Watch creation summary:\n{REPORT.format(seconds=1)}Watch events received summary:\n{GOOD}"
    assert parse_report(output, results=1000, client_cpu_seconds=3) == Load(1000, 500, 0.025, 4, 3)


@pytest.mark.parametrize(
    ("output", "message"),
    [
        (f"{GOOD}\nError distribution:\n  [3]\tetcdserver: no leader\n", "no leader"),
        (f'{{"msg":"retrying of unary invoker failed","error":"too many requests"}}\n{GOOD}', "too many requests"),
        (REPORT.format(seconds=1.998), "999 of 1,000"),
        ("", "lacks"),
    ],
)
def test_a_failed_a_repeated_or_a_missing_request_ends_the_benchmark(output, message):
    with pytest.raises(BenchError, match=message):
        parse_report(output, results=1000, client_cpu_seconds=3)
