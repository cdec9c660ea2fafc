"""`testbed build` runs a step when, and only when, its inputs have changed, and reports progress and failures."""

import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from tools.testbed import build, errors, images, processes
from tools.testbed.build import Progress, Step


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A cache of its own."""
    monkeypatch.setattr(build, "_STAMPS", tmp_path / "stamps")
    monkeypatch.setattr(build, "_SCRATCH", tmp_path / "scratch")
    monkeypatch.setattr(build, "_LOGS", tmp_path / "log")
    monkeypatch.setattr(build, "_LOCK", tmp_path / "locks/build")
    return tmp_path


def writes(text: str, made: list[str]) -> Callable[[Path], None]:
    def make(new: Path) -> None:
        made.append(text)
        new.write_text(text)

    return make


def test_a_step_is_made_once(folder: Path) -> None:
    made: list[str] = []
    step = Step("one", folder / "one", writes("1", made), ("input",))
    with pytest.raises(errors.TestbedError, match="run `testbed build` first: one missing or out of date"):
        build.require_built([step])
    build.build([step], running=[])
    build.build([step], running=["other"])
    build.require_built([step])
    assert made == ["1"]


def test_a_step_is_made_again_when_an_input_has_changed(folder: Path) -> None:
    made: list[str] = []
    source = folder / "source"
    source.write_text("old")
    step = Step("one", folder / "one", writes("1", made), (source,))
    build.build([step], running=[])
    source.write_text("new")
    build.build([step], running=[])
    assert made == ["1", "1"]


def test_a_step_is_made_again_after_one_that_it_is_made_from(folder: Path) -> None:
    made: list[str] = []
    first = Step("first", folder / "first", writes("first", made))
    second = Step("second", folder / "second", writes("second", made), after=(first,))
    build.build([first, second], running=[])
    first.output.unlink()
    build.build([first, second], running=[])
    assert made == ["first", "second"] * 2


def test_an_interrupted_step_leaves_nothing_half_made(folder: Path) -> None:
    def interrupted(new: Path) -> None:
        new.mkdir()
        (new / "half").write_text("")
        raise KeyboardInterrupt

    made: list[str] = []
    with pytest.raises(KeyboardInterrupt):
        build.build([Step("one", folder / "one", interrupted)], running=[])
    assert not (folder / "one").exists()
    build.build([Step("one", folder / "one", writes("1", made))], running=[])
    assert (folder / "one").read_text() == "1"


def test_nothing_is_replaced_under_a_running_testbed(folder: Path) -> None:
    made: list[str] = []
    build.build([Step("one", folder / "one", writes("1", made), ("old",))], running=[])
    with pytest.raises(errors.TestbedError, match="take down demo first: one must be built again"):
        build.build([Step("one", folder / "one", writes("2", made), ("new",))], running=["demo"])
    assert (folder / "one").read_text() == "1"


def test_steps_of_two_queues_run_at_the_same_time(folder: Path) -> None:
    both = threading.Barrier(2, timeout=10)

    def meet(new: Path) -> None:
        both.wait()
        new.write_text("")

    build.build([Step(name, folder / name, meet, queue=name) for name in ("one", "two")], running=[])


def test_a_failure_is_one_sentence_that_names_the_log(folder: Path) -> None:
    def fail(_: Path) -> None:
        processes.run("sh", "-c", "echo many lines; echo no such host >&2; exit 3")

    with pytest.raises(errors.TestbedError) as failure:
        build.build([Step("one", folder / "one", fail)], running=[])
    log = folder / "log/one.log"
    assert str(failure.value).startswith("building one failed: ")
    assert str(failure.value).endswith(f"ended with exit status 3: no such host; see {log}")
    assert log.read_text() == "many lines\nno such host\n"


@pytest.mark.parametrize(
    ("progress", "seconds", "text"),
    [
        (None, 25, "running for 25 s, usually takes 2 min"),
        (Progress("packages compiled", 2000, 0), 25, "running for 25 s, usually takes 2 min"),
        (Progress("packages compiled", 2000, 500), 100, "500 of 2,000 packages compiled, about 5 min left"),
        (Progress("packages compiled", 2000, 1500, 1000), 20, "1,500 of 2,000 packages compiled, about 20 s left"),
    ],
)
def test_progress_tells_the_time_left(progress: Progress | None, seconds: float, text: str) -> None:
    step = Step("one", Path("one"), Path.touch, usual_seconds=120, progress=lambda: progress)
    assert build.describe_progress(step, seconds) == text


def test_an_image_depends_on_what_its_dockerfile_copies_from_its_folder() -> None:
    dockerfile = """FROM base AS build
COPY pyproject.toml \\
     constraints.txt ./
COPY --chown=1:1 operator/ operator
RUN make
FROM base
COPY --from=build /app /app
"""
    assert images.copied_sources(dockerfile) == ["pyproject.toml", "constraints.txt", "operator"]
