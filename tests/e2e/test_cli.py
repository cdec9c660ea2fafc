"""`kubectl slkv` finds a store, reaches it through port-forward, and shows its state."""

import json
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.cluster.store import Store
from tests.support.replica.cli import RUNBOOK, build_environ, list_examples, run_in_one_shell
from tests.support.waiting import wait_until
from tools.commands import CommandFailed, run


def test_the_plugin_serves_an_admin_and_a_viewer_and_outlasts_its_pod(
    make_store: Callable[[str], Store], tmp_path: Path
) -> None:
    store = make_store("settings")
    store.apply(replicas=2, access={"quotas": [{"prefix": "tenant/", "maxBytes": "1Ki"}]})
    cluster, namespace = store.cluster, store.namespace
    cluster.kubectl("create", "rolebinding", "viewer", "--clusterrole=view", "--user=viewer", namespace=namespace)
    kubeconfig = tmp_path / "kubeconfig"
    kubeconfig.write_text(cluster.kubectl("config", "view", "--flatten", "--minify"))
    environ = build_environ(KUBECONFIG=str(kubeconfig), SLKV_TOKEN="of-another-store")
    run("kubectl", "config", "set-context", "--current", f"--namespace={namespace}", environ=environ)
    store.await_ready()

    examples = [*list_examples(of_plugin=True), list_examples(RUNBOOK, of_plugin=True)[0]]
    *outputs, screen = run_in_one_shell([command for command, _ in examples], environ)
    for output, (_, expected) in zip(outputs, examples[:-1], strict=True):
        assert re.sub(r"\d+", "N", output).split() == re.sub(r"\d+", "N", expected).split()
    headings = [heading for heading in re.findall(r"^\w+", screen, re.MULTILINE) if heading != "Quotas"]
    assert headings == re.findall(r"^\w+", examples[-1][1], re.MULTILINE), screen
    roles = re.findall(r"^  settings-\S+ +yes +Serving +(\w+) +\d+ +\d+m?s +\d+Mi ", screen, re.MULTILINE)
    assert sorted(roles) == ["follower", "leader"], screen
    assert re.search(r"^  \d+[sm] +Normal +\w+", screen, re.MULTILINE), screen

    context = cluster.kubectl("config", "current-context").strip()
    options = (f"--kubeconfig={cluster.environment.kubeconfig}", f"--context={context}", "-n", namespace)
    plugin, environ = ("kubectl", "slkv", *options), build_environ(KUBECONFIG="/dev/null")
    report = json.loads(run(*plugin, "status", "slkv/settings", "--as=viewer", "-o", "json", environ=environ))
    assert [(replica["ready"], replica["memoryBytes"]) for replica in report["replicas"]] == [(True, None)] * 2
    assert ['secrets "settings-admin" is forbidden' in gap for gap in report["gaps"]] == [True]
    assert run(*plugin, environ=environ).splitlines()[1].split()[:3] == ["settings", "2/2", "Serving"]
    with pytest.raises(CommandFailed, match=f"the stores in the namespace {namespace} are: settings"):
        run(*plugin, "get", environ=environ)

    run(*plugin, "put", "settings", "tenant/a", "x" * 600, environ=environ)
    with pytest.raises(CommandFailed, match="quota"):
        run(*plugin, "put", "settings", "tenant/b", "x", environ=environ)
    screen = run(*plugin, "status", "settings", environ=environ)
    assert re.search(r"^  tenant/ +908B +1Ki +88%$", screen, re.MULTILINE), screen
    assert "A quota has reached 80%" in screen

    run(*plugin, "import", "settings", "-", "--prefix=app/", "--yes", stdin="DB_HOST=db1\n", environ=environ)
    assert (
        run(*plugin, "run", "settings", "--prefix=app/", "--", "printenv", "DB_HOST", environ=environ).strip() == "db1"
    )

    with subprocess.Popen([*plugin, "console", "settings"], env=environ, stdout=subprocess.PIPE, text=True) as console:
        try:
            page, _, token = console.stdout.readline().strip().partition("#token=")
            origin = page.removesuffix("/ui/")
            assert "<title>SharedLogKV" in run("curl", "-fsS", page)
            as_page = ("-H", f"Authorization: Bearer {token}", "-H", f"Origin: {origin}", "-o/dev/null")
            put = ("curl", "-sS", "-w%{http_code}", "-XPUT", "-dvalue", f"{origin}/v1/kv/from-console")
            assert [run(*put, *as_page), run(*put, "-o/dev/null")] == ["204", "401"]
        finally:
            console.terminate()

    events, notes = tmp_path / "events", tmp_path / "notes"
    with (
        events.open("w") as stdout,
        notes.open("w") as stderr,
        subprocess.Popen([*plugin, "watch", "settings"], env=environ, stdout=stdout, stderr=stderr) as watch,
    ):
        try:
            wait_until(lambda: "watching" in notes.read_text(), what="the watch begins", timeout_seconds=30)
            cluster.kubectl("delete", "pod", report["leader"]["name"], "--now", namespace=namespace)
            run(*plugin, "put", "settings", "greeting", "--timeout=40", stdin="bye", environ=environ)
            event = wait_until(events.read_text, what="the watch continues at another pod", timeout_seconds=40)
        finally:
            watch.terminate()
    assert event.split()[3:] == ["admin", "put", "greeting", "bye"]
    assert "resuming a watch" in notes.read_text()
