"""Fixtures for the Kafka and the cluster that tests run on."""

import contextlib
import os
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Final

import pytest
import pytest_asyncio
from hypothesis import HealthCheck, settings

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.replication.replica import COMPILED
from tests.support.log.kafka import KafkaCluster, KafkaSite
from tests.support.log.secured_kafka import SecuredKafka
from tools.environment import Environment, EnvironmentIncomplete, parse_environment, parse_kafka
from tools.replica_program import NotCompiled, is_compiled, require_compiled

CRASH_CHARACTERS: Final = 200

# Hypothesis judges no speed. If `CI` is set, it draws the same examples each time, so that a failure can be reproduced.
_PROFILE: Final = settings.get_profile("ci" if os.environ.get("CI") else "default")
settings.register_profile("untimed", _PROFILE, deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("untimed")


class _EarlyFailures:
    """Prints each failure at once. A later test that hangs ends the process before pytest's summary."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed and (terminal := self._config.pluginmanager.get_plugin("terminalreporter")):
            terminal.write_line(f"\n{_describe_failure(report)}")


def _describe_failure(report: pytest.TestReport) -> str:
    crash = getattr(report.longrepr, "reprcrash", None)
    message = crash.message if crash else report.longreprtext
    return f"{report.nodeid} ({report.when})\n    {' '.join(message.split())[:CRASH_CHARACTERS]}"


def pytest_configure(config: pytest.Config) -> None:
    """Report failures early, and refuse to test the compiled replica of older sources."""
    config.pluginmanager.register(_EarlyFailures(config))
    if COMPILED:
        try:
            require_compiled()
        except NotCompiled as error:
            raise pytest.UsageError(str(error)) from None


def pytest_report_header() -> str:
    """Say which replica is tested."""
    names = {True: "compiled", False: "from the sources"}
    return f"replica: {names[COMPILED]} in this process, {names[is_compiled()]} as a process of its own"


@pytest.hookimpl(trylast=True)
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Say at the end what failed, a line each: pytest's own summary has the whole of a long message for each test."""
    reports = terminalreporter.getreports("failed") + terminalreporter.getreports("error")
    if reports:
        terminalreporter.section("what failed")
    for report in reports:
        terminalreporter.line(_describe_failure(report))


@pytest.fixture
def replace_clocks() -> Iterator[Callable[..., None]]:
    """A function that replaces some clocks of the replica until the test ends. See `clock.Source` for their names."""
    system = {name: getattr(clock.SYSTEM, name) for name in ("monotonic", "unix_seconds", "slice_time")}
    with contextlib.ExitStack() as stack:
        yield lambda **clocks: stack.enter_context(clock.use(clock.Source(**system | clocks)))


@pytest.fixture(scope="session")
def environment() -> Environment:
    """The cluster and the Kafka to run on."""
    try:
        return parse_environment(os.environ)
    except EnvironmentIncomplete as error:
        pytest.exit(str(error), returncode=2)


@pytest.fixture(scope="session")
def kafka_cluster() -> KafkaCluster:
    """The Kafka to run on, with all rights."""
    try:
        return KafkaCluster(parse_kafka(os.environ))
    except EnvironmentIncomplete as error:
        pytest.exit(str(error), returncode=2)


@pytest_asyncio.fixture
async def site(kafka_cluster: KafkaCluster) -> AsyncIterator[KafkaSite]:
    """An empty log in a topic of the test's own. The topic is deleted afterwards."""
    site = KafkaSite(kafka_cluster)
    await site.create()
    yield site
    await site.close()


@pytest.fixture(scope="session")
def secured_kafka(environment: Environment, tmp_path_factory: pytest.TempPathFactory) -> SecuredKafka:
    """The Kafka of the testbed, at its listeners that demand a login."""
    assert environment.testbed, "this needs the testbed's users: deselect it on a Kafka of yours by -m 'not secured'"
    return SecuredKafka(os.environ, tmp_path_factory.mktemp("kafka"))
