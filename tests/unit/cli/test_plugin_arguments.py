"""`kubectl slkv` names each argument that it does not use, and goes on."""

import asyncio
import json
import re

import pytest

from sharedlogkv.cli.__main__ import run
from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.plugin.kubectl import Kubectl
from sharedlogkv.cli.plugin.rescue.cluster import RescuedStore
from tests.support.rescue_states import build_progress, observe, replica

CREDENTIALS = ["--cert-file", "--key-file", "--token-file", "--ca-file"]


def list_unused(notes):
    return re.findall("warning: (.+) is not used", notes)


@pytest.fixture
def kubectl(tmp_path, monkeypatch):
    """Return a function that makes a line of shell code the only kubectl."""

    def install(line):
        (tmp_path / "kubectl").write_text(f"#!/bin/sh\n{line}\n")
        (tmp_path / "kubectl").chmod(0o755)

    monkeypatch.setenv("PATH", str(tmp_path))
    return install


@pytest.mark.parametrize(
    ("words", "unused", "changes"),
    [
        ("--cancel --yes --timeout 5", [], {}),
        ("--cancel --wait=5m --file a --allow-data-loss", ["--wait", "--file", "--allow-data-loss"], {}),
        ("--topic a --cancel", ["--topic"], {"topic": {"name": "a"}}),
        ('--topic a --patch {"topic":{"name":"a","config":{}}}', [], {"topic": {"name": "a", "config": {}}}),
        ('--topic a --patch {"topic":{"name":"b"}}', ['"name": "b" of --patch'], {"topic": {"name": "a"}}),
        ('--patch {"topic":{"name":"b"},"topic":{}}', ['"topic": {"name": "b"} of --patch'], {}),
        (
            '--bootstrap-servers a:1 --patch {"kafka":{"bootstrapServers":"b:1"}}',
            ['"bootstrapServers": "b:1" of --patch'],
            {"kafka": {"bootstrapServers": "a:1"}},
        ),
    ],
)
def test_a_rescue_names_the_options_that_others_override(words, unused, changes, capfd):
    assert parse_arguments(["rescue", "shop", *words.split()], {}, is_plugin=True).changes == changes
    assert list_unused(capfd.readouterr().err) == unused


def test_a_needless_rescue_says_that_it_saves_no_file(kubectl, tmp_path, monkeypatch, capfd):
    async def observe_healthy_replica(_):
        return observe(replica(writes="Accepted"))

    resource = build_progress().manifest
    resource["metadata"]["uid"] = "1"
    kubectl(f"echo '{json.dumps(resource)}'")
    monkeypatch.setattr(RescuedStore, "observe", observe_healthy_replica)
    (tmp_path / "token").write_text("t" * 32)
    options = [f"--file={tmp_path}/saved", f"--token-file={tmp_path}/token", "--ca-file=ca.crt", "--output=json"]
    assert run(["rescue", "orders", *options], {}, is_plugin=True) == 0
    output, notes = capfd.readouterr()
    assert (json.loads(output), list_unused(notes)) == ({"result": "NotNeeded"}, ["--file"])


@pytest.mark.parametrize(
    ("command", "given", "unused"),
    [
        *((command, CREDENTIALS, CREDENTIALS) for command in ("logs", "suspend", "resume", "promote", "backup")),
        *((command, CREDENTIALS, ["--cert-file", "--key-file"]) for command in ("status", "restart")),
        ("console -o json", ["--key-file", "--token-file"], ["--key-file", "--output json"]),
        ("ls", CREDENTIALS, []),
        ("logs", [], []),
    ],
)
def test_a_command_names_the_credentials_that_it_does_not_send(command, given, unused, kubectl, capfd):
    kubectl("echo forbidden >&2; exit 1")
    assert run([*command.split(), "shop", *(f"{option}=file" for option in given)], {}, is_plugin=True) == 5
    assert list_unused(capfd.readouterr().err) == unused


@pytest.mark.parametrize(
    "write",
    [
        lambda program: program.patch("slkv/shop", {}),
        lambda program: program.create({}),
        lambda program: program.create_job("job", cron_job="shop"),
    ],
)
def test_each_write_has_a_field_manager_that_flux_keeps(write, kubectl, tmp_path):
    kubectl(f'echo "$@" > {tmp_path}/words')
    asyncio.run(write(Kubectl([], 600)))
    assert "--field-manager=slkv" in (tmp_path / "words").read_text().split()


def test_the_list_of_stores_needs_no_credentials(kubectl, capfd):
    kubectl("""echo '{"items": []}'""")
    assert run(["--token-file=file"], {}, is_plugin=True) == 0
    assert list_unused(capfd.readouterr().err) == ["--token-file"]
