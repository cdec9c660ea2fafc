"""`make test-long` in parts: the choice of stages, their run, and the results that are kept."""

import itertools
import re
from functools import partial

import pytest

from tools.pipeline.long_run import PRODUCT, LongStage, Results, UnknownStage, run_stages, select
from tools.pipeline.runner import INTERRUPTED, run
from tools.pipeline.stages import Stage
from tools.project import REPOSITORY

BUILD, RARE_BUILD = Stage("build", (), 1), Stage("rare build", (), 1)
STAGES = [
    LongStage("a", [BUILD], [Stage("test a", (), 1)]),
    LongStage("b", [BUILD, RARE_BUILD], [Stage("test b", (), 1)]),
    LongStage("c", [BUILD], [Stage("test c", (), 1)]),
]


@pytest.fixture
def source(tmp_path):
    """A file of the product in a checkout."""
    file = tmp_path / "checkout/replica/app.py"
    file.parent.mkdir(parents=True)
    file.write_text("one")
    return file


@pytest.fixture
def open_results(source, tmp_path):
    return partial(Results, source.parents[1], tmp_path / "results")


def run_selection(results, selection="", statuses=None):
    """Return the names of the commands that ran. Each takes ten seconds."""
    ran = []

    def execute(stage, *, is_alone):
        ran.append(stage.name)
        return (statuses or {}).get(stage.name, 0)

    clock = partial(next, (10 * (number // 2) for number in itertools.count(1)))
    run_stages(select(STAGES, selection, results), partial(run, execute=execute, clock=clock), results=results)
    return ran


def list_passed(results):
    return [stage.name for stage in STAGES if results.has_passed(stage.name)]


@pytest.mark.parametrize("selection", ["c a", "c,a", " c, a c "])
def test_the_chosen_stages_run_with_their_own_builds_and_each_build_runs_once(open_results, selection):
    assert run_selection(open_results(), selection) == ["build", "test c", "test a"]
    assert list_passed(open_results()) == ["a", "c"]


def test_an_unknown_name_is_refused_with_the_choices(open_results):
    with pytest.raises(UnknownStage, match=r"there is no stage d\. Choose from: a b c pending"):
        select(STAGES, "a d", open_results())


@pytest.mark.parametrize("failing", ["rare build", "test b"])
def test_a_failure_hides_no_later_stage_and_only_the_failed_stage_is_pending(open_results, failing):
    assert run_selection(open_results(), statuses={failing: 1})[-1] == "test c"
    assert run_selection(open_results(), "pending") == ["build", "rare build", "test b"]
    assert run_selection(open_results(), "pending") == []


def test_a_failure_replaces_an_earlier_success(open_results):
    run_selection(open_results())
    run_selection(open_results(), "a", {"test a": 1})
    assert list_passed(open_results()) == ["b", "c"]


def test_an_interrupt_ends_the_run_and_keeps_the_earlier_results(open_results):
    assert run_selection(open_results(), statuses={"test b": INTERRUPTED})[-1] == "test b"
    assert list_passed(open_results()) == ["a"]


def test_results_belong_to_the_content_of_the_product_s_files(open_results, source):
    run_selection(open_results(), "a")
    source.write_text("two")
    assert list_passed(open_results()) == []
    source.write_text("one")
    built = ("replica/__pycache__/app.pyc", "replica/app.egg-info/PKG-INFO", "replica/console/libraries/preact.js")
    for name in ("tests/test_app.py", *built):
        (source.parents[1] / name).parent.mkdir(parents=True)
        (source.parents[1] / name).touch()
    assert list_passed(open_results()) == ["a"]


def test_nothing_is_kept_if_the_product_changes_during_the_run(open_results, source):
    results = open_results()
    source.write_text("two")
    run_selection(results)
    assert list_passed(results) == list_passed(open_results()) == []


def test_the_table_tells_when_each_stage_ended_and_how_long_it_took(open_results):
    run_selection(open_results(), "c a", {"test a": 1})
    table = re.sub(r"\d{4}-\d\d-\d\d \d\d:\d\d UTC", "TIME", open_results().format_table(STAGES))
    lines = [" ".join(line.split()) for line in table.splitlines()]
    assert lines[1:4] == ["a FAILED TIME 10", "b not run", "c passed TIME 20"]
    assert lines[4].startswith("1 of 3 stages have passed")


def test_the_product_s_files_exist():
    assert [name for name in PRODUCT if not (REPOSITORY / name).exists()] == []
