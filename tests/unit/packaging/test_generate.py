"""The generator of derived files. `make test-rest` checks that the committed files are its output."""

import re

import pytest

from sharedlogkv_operator.reconcile import legacy as operator_legacy
from sharedlogkv_replica import legacy as replica_legacy
from tools.generate import runbook
from tools.generate.__main__ import PAGES_WITH_TABLES, VERSION_PLACES, fill_tables, set_version
from tools.generate.tables import TABLES
from tools.project import REPOSITORY, VERSION


@pytest.mark.parametrize(("name", "before"), VERSION_PLACES.items())
def test_an_old_version_is_replaced_in_each_place(name, before):
    text = (REPOSITORY / name).read_text()
    assert VERSION in text
    assert set_version(text.replace(VERSION, "0.0.9"), before=before) == text


def test_each_table_has_one_place():
    pages = "".join((REPOSITORY / name).read_text() for name in PAGES_WITH_TABLES)
    assert sorted(re.findall(r"<!-- generated: (.+) -->", pages)) == sorted([*TABLES, *runbook.BLOCKS])


def test_an_edited_table_is_written_again_and_the_text_around_it_stays():
    filled = fill_tables("before\n<!-- generated: chart values -->\nedited\n<!-- end -->\nafter\n")
    assert (filled.split()[0], filled.split()[-1], "edited" in filled) == ("before", "after", False)
    assert "| `crds.keep` | `true` |" in filled


def test_the_successors_of_the_renamed_metrics_exist():
    renamed = re.findall(
        r"^\| `slkv_\w+` \| `(\w+)`", f"{operator_legacy.__doc__}{replica_legacy.__doc__}", re.MULTILINE
    )
    metrics = "".join((REPOSITORY / "docs/reference" / name).read_text() for name in ("resource.md", "replica.md"))
    assert len(renamed) == 20
    assert [name for name in renamed if f"`{name}`" not in metrics] == []
