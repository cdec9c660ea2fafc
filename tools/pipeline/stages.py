"""The parts of a pipeline. A stage is a command that could be typed."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, TypeAlias

LOGS = Path("build/log")
PYTHON: Final = ".venv/bin/python"


@dataclass(frozen=True, slots=True)
class Stage:
    """One step of a pipeline.

    Attributes:
        name: The name in the table of results, and of the log file.
        command: The words of the command line.
        budget_seconds: The longest expected duration on two processors with empty caches, beside the other lanes. A
            longer stage is named in CI's report, and does not fail.
        cleans_up: The name of an earlier stage. If that stage was started, this stage runs even after a failure.
        testbed: The name of the testbed that the stage uses, if any.
        after: The names of stages in other lanes. This stage waits until they have ended.
    """

    name: str
    command: tuple[str, ...]
    budget_seconds: float
    cleans_up: str | None = None
    testbed: str | None = None
    after: tuple[str, ...] = ()

    @property
    def log(self) -> Path:
        """The file with its output."""
        return LOGS / f"{self.name.replace(' ', '-')}.log"


def make(target: str, budget_seconds: float, *variables: str) -> Stage:
    """Return a stage that runs a target of the Makefile."""
    return Stage(target, ("make", target, *variables), budget_seconds)


def python(name: str, budget_seconds: float, module: str, *words: str) -> Stage:
    """Return a stage that runs a module in the virtual environment."""
    return Stage(name, (PYTHON, "-m", module, *words), budget_seconds)


@dataclass(frozen=True, slots=True)
class SideBySide:
    """Lanes that run at the same time. The stages of one lane run in order.

    Attributes:
        lanes: The lanes with the normal priority.
        background: A lane with a low priority, which uses the processors while the others wait. It may stand still for
            minutes, so its stages must have no short deadline.
    """

    lanes: Sequence[Sequence[Stage]]
    background: Sequence[Stage] = ()


Pipeline: TypeAlias = Sequence[Stage | SideBySide]


def list_stages(pipeline: Pipeline) -> Iterator[Stage]:
    """Yield all stages, lane by lane."""
    for part in pipeline:
        if isinstance(part, Stage):
            yield part
        else:
            yield from (stage for lane in (*part.lanes, part.background) for stage in lane)


@dataclass(frozen=True, slots=True)
class Testbed:
    """A testbed, and the stages that start, use and stop it.

    Attributes:
        name: The name of the instance.
        nodes: The number of its nodes.
        brokers: The number of its Kafka brokers.
        hosts: The number of its plain hosts.
        image: The image to load on its nodes.
        keep: Leave it running at the end.
        storage: Where its control plane keeps its state: `etcd` or `store`.
    """

    __test__ = False  # for pytest

    name: str
    nodes: int
    brokers: int
    hosts: int
    image: str
    keep: bool
    storage: str = "etcd"

    def start(self) -> list[Stage]:
        """Return the stages that start it. They first remove a leftover instance, whose operator would interfere."""
        size = ("--nodes", str(self.nodes), "--brokers", str(self.brokers), "--hosts", str(self.hosts))
        load = [self._stage("load", 60, "load", "--current", self.image)] if self.nodes else []
        up = self._stage("up", 90, "up", *size, "--storage", self.storage)
        return [self._stage("clear", 30, "down"), up, *load]

    def inside(self, stage: Stage) -> Stage:
        """Return the stage that runs the command of `stage` in the testbed."""
        return replace(stage, command=(*self._program, "sh", *stage.command), testbed=self.name)

    def stop(self) -> list[Stage]:
        """Return the stages that remove it."""
        return [] if self.keep else [replace(self._stage("down", 30, "down"), cleans_up=f"{self.name} up")]

    def around(self, *stages: Stage) -> list[Stage]:
        """Return the stages that start it, run `stages` inside, and remove it."""
        return [*self.start(), *map(self.inside, stages), *self.stop()]

    @property
    def _program(self) -> tuple[str, ...]:
        return "tools/testbed/testbed", "--name", self.name

    def _stage(self, action: str, budget_seconds: float, *words: str) -> Stage:
        return Stage(f"{self.name} {action}", (*self._program, *words), budget_seconds, testbed=self.name)


@dataclass(frozen=True, slots=True)
class Options:
    """The user's settings.

    Attributes:
        arguments: Further arguments of pytest, or of the benchmarks or the chaos run.
        image: The product's image.
        keep: Leave the testbeds running.
    """

    arguments: Sequence[str]
    image: str
    keep: bool

    def testbed(self, name: str, *, nodes: int = 0, brokers: int = 1, hosts: int = 0, storage: str = "etcd") -> Testbed:
        """Return a testbed with these settings."""
        return Testbed(name, nodes, brokers, hosts, self.image, self.keep, storage)

    def pytest(self, name: str, budget_seconds: float, *words: str) -> Stage:
        """Return a stage that runs pytest."""
        return python(name, budget_seconds, "pytest", *words, *self.arguments)
