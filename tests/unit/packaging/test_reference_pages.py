"""The generated reference is current, and the docstrings from which it is made describe all that exists."""

import re

import msgspec
import pytest

from sharedlogkv.api.reasons import STALLED, Reason
from sharedlogkv.cli.arguments import COMMANDS
from sharedlogkv.inputs.store_access import StoreAccess, name_variable
from sharedlogkv_operator.clients.kube import CHILD_KINDS
from sharedlogkv_replica.core.access import access_policy
from sharedlogkv_replica.http_api.admin import AdminHandler
from sharedlogkv_replica.log.memory import MemoryLog
from tests.support.log.memory import MemoryBroker
from tests.support.replica.access import open_guard
from tests.support.replica.app import build_replica
from tests.support.replica.status import describe_replica
from tools.generate.reference import PAGES, cli
from tools.generate.reference.docstrings import read_section
from tools.generate.reference.resource import group_reasons
from tools.project import REPOSITORY


def read_page(name):
    return (REPOSITORY / "docs/reference" / name).read_text()


def list_terms(module, title, **where):
    return [name for term, _ in read_section(module, title, **where) for name in term.split(", ")]


@pytest.mark.parametrize("name", PAGES)
def test_the_page_is_current(name):
    assert (REPOSITORY / name).read_text() == PAGES[name](), "run `make generate`"


def test_the_reference_has_no_written_page():
    assert {f"docs/reference/{page.name}" for page in (REPOSITORY / "docs/reference").iterdir()} == set(PAGES)


def test_the_page_of_the_command_does_not_depend_on_the_terminal_or_the_variables(monkeypatch):
    monkeypatch.setenv("COLUMNS", "20")
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("SLKV_URL", "http://127.0.0.1:1")
    assert cli.render() == read_page("cli.md")


def test_the_page_of_the_command_has_every_command_and_variable():
    page = read_page("cli.md")
    assert set(re.findall(r"^### slkv (.+)", page, re.MULTILINE)) >= {*COMMANDS, "serve", "check-kafka"}
    sources = "".join(path.read_text() for path in (REPOSITORY / "client/sharedlogkv/cli").rglob("*.py"))
    variables = {*re.findall(r"SLKV_(?!REPLICA_)\w+[A-Z]\b", sources), *map(name_variable, StoreAccess._fields)}
    assert variables <= set(re.findall(r"SLKV_\w+", page))


def test_every_reason_has_a_situation_and_a_person_must_act_on_those_that_stall():
    groups = group_reasons()
    assert {name for names in groups.values() for name in names} >= {reason.value for reason in Reason}
    assert set(groups["A person must act."]) == {reason.value for reason in STALLED}


def test_every_kind_of_child_is_described():
    assert set(list_terms("sharedlogkv_operator.core.children", "Children")) >= set(CHILD_KINDS)


def test_every_field_of_the_status_is_described():
    status = describe_replica(build_replica(MemoryLog(MemoryBroker())))
    described = set(list_terms("sharedlogkv.api.status", "Fields"))
    fields = {"quotas", "quotaCount"}  # only in a store with quotas
    fields |= {"successor", "lastLeader"}  # only after a move, and after a claim
    fields |= {"encryption"}  # only in an encrypted store
    fields |= {"leader.zone", "leader.brokerZone", "leader.placement", "leader.handoverCause"}  # only with a zone
    for name, value in status.items():
        fields |= (
            {f"{name}.{member}" for member in value} if isinstance(value, dict) and name not in described else {name}
        )
    assert described == fields


def test_every_endpoint_of_the_admin_port_is_described():
    handler = AdminHandler(
        build_replica(MemoryLog(MemoryBroker())), metrics=bytes, guard=open_guard(), move_clients=lambda _: 0
    )
    described = [term.partition("?")[0] for term in list_terms(AdminHandler.__module__, "Endpoints")]
    assert described == [f"{each.methods[0].decode()} {each.path}" for each in handler.router.endpoints]


@pytest.mark.parametrize("struct", ["_AccessFile", "_User", "_Limits", "_Quota"])
def test_every_member_of_the_access_file_is_described(struct):
    fields = msgspec.structs.fields(getattr(access_policy, struct))
    assert list_terms(access_policy.__name__, "Attributes", class_name=struct) == [field.name for field in fields]
