"""`kubectl slkv logs` with scripted pods, in virtual time."""

import asyncio
import json
from datetime import UTC, datetime

import pytest

from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.kubectl import Kubectl
from sharedlogkv.cli.plugin.logs.command import show_logs
from sharedlogkv.cli.plugin.logs.lines import LogLine, format_json, format_text
from tests.support import virtual_time


class ScriptedPods:
    """`runs` has the logs of each pod's containers. A line is `SECONDS TEXT`."""

    def __init__(self, capfd):
        self.capfd, self.runs, self.errors, self.is_deleted = capfd, {}, {}, False
        self.crashed = set()

    async def get(self, name, *_):
        if name == "pods":
            return {"items": [] if self.is_deleted else list(map(self.build_pod, self.runs))}
        if self.is_deleted:
            raise CommandFailed('"shop" not found')
        return {"metadata": {"name": "shop", "namespace": "a"}, "spec": {}}

    def build_pod(self, name):
        count = len(self.runs[name])
        status = {
            "name": "replica",
            "restartCount": max(count - 1, 0),
            "state": {"running" if count else "waiting": {}},
        }
        if name in self.crashed:
            status["state"] = {"terminated": {"containerID": "2"}}
        status["lastState"] = {"terminated": {"containerID": "1"}} if count > 1 else {}
        return {"metadata": {"name": name}, "status": {"containerStatuses": [status]}}

    async def read_log(self, pod, options, receive, *, follow):
        options = dict(option.partition("=")[::2] for option in options)
        since = datetime.fromisoformat(options.get("--since-time", "2000-01-01T00:00Z")).astimezone(UTC)
        if "--previous" in options and pod in self.crashed:
            receive("unable to retrieve container logs for containerd://1")
        log = self.runs[pod][-2 if "--previous" in options else -1]
        sent = max(0, len(log) - int(options.get("--tail", len(log))))
        while pod not in self.errors:
            for seconds, text in map(str.split, log[sent:]):
                if datetime.fromisoformat(time := f"2026-03-01T12:00:0{seconds}Z") >= since:
                    receive(f"{time} {text}")
            sent = len(log)
            if not follow or pod in self.crashed or log is not self.runs[pod][-1]:
                return
            await asyncio.sleep(0.1)
        raise CommandFailed("no answer", self.errors[pod])

    def show(self, *words, steps=()):
        """Return the printed messages. The store is deleted after the steps, which fall between two polls."""

        async def run():
            arguments = parse_arguments(["logs", "shop", "-o", "json", *words], {}, is_plugin=True)
            command = asyncio.create_task(show_logs(arguments))
            for step in (*steps, lambda: setattr(self, "is_deleted", True)):
                await asyncio.sleep(10.3)
                step()
            await command
            assert len(asyncio.all_tasks()) == 1

        self.is_deleted = False
        virtual_time.run(run())
        output, self.notes = self.capfd.readouterr()
        return " ".join(json.loads(line)["message"] for line in output.splitlines())


@pytest.fixture
def pods(monkeypatch, capfd):
    pods = ScriptedPods(capfd)
    pods.runs = {"a": [["0 old"], ["1.1 one", "3 three"]], "b": [["1.100000001 two", "4.5 four"]], "pending": []}
    monkeypatch.setattr(Kubectl, "get", pods.get)
    monkeypatch.setattr(Kubectl, "read_log", pods.read_log)
    return pods


def test_the_selected_lines_of_all_pods_are_merged_by_time(pods):
    assert pods.show() == pods.show("-f") == "one two three four"
    assert pods.show("--tail=1") == pods.show("--since=2026-03-01T12:00:02Z") == "three four"
    assert pods.show("--previous") == "old"


def test_following_neither_loses_nor_repeats_a_line(pods):
    a, b = pods.runs["a"], pods.runs["b"]
    steps = [
        lambda: (a[-1].extend(["5.2 twice", "5.2 twice"]), b[-1].append("5.1 earlier")),
        lambda: pods.errors.update(a=ExitStatus.UNAVAILABLE),
        lambda: (a[-1].append("5.2 crash"), a.append(["5.9 restarted"]), pods.errors.clear()),
        lambda: pods.runs.update(pending=[["7 brief"], ["8 new"]]),
    ]
    assert pods.show("-f", "--tail=0", steps=steps) == "earlier twice twice crash restarted brief new"
    assert pods.notes.splitlines() == ["slkv: can't read a: no answer", "slkv: the store shop was deleted"]


def test_a_crash_loop_shows_each_attempt_without_an_error(pods):
    pods.runs, pods.crashed = {"a": [["1 first"]]}, {"a"}
    assert pods.show("-f", steps=[lambda: pods.runs["a"].append(["2 second"])]) == "first second"
    assert "can't read" not in pods.notes
    assert pods.show("--previous") == "second"


def test_following_waits_for_the_first_pod(pods):
    pods.runs = {}
    assert pods.show("-f", steps=[lambda: pods.runs.update(a=[["1 first"]])]) == "first"


def test_an_unreachable_pod_does_not_hide_the_others(pods, capfd):
    pods.errors["a"] = ExitStatus.UNAVAILABLE
    with pytest.raises(CommandFailed, match="lacks the log of a"):
        pods.show()
    assert "four" in capfd.readouterr().out


def test_a_revoked_right_ends_the_command(pods):
    with pytest.raises(CommandFailed, match="no answer"):
        pods.show("-f", steps=[lambda: pods.errors.update(a=ExitStatus.ACCESS_DENIED)])


def test_a_line_is_readable_and_can_not_steer_the_terminal():
    record = {"level": "ERROR", "logger": "x", "message": "lost\x1b[2J", "term": 7, "why": "a b", "exception": "A\nB"}
    line = LogLine(0, "shop-a", json.dumps(record))
    assert format_text(line).endswith('.000 shop-a ERROR   lost\\x1b[2J  term=7 why="a b"\n    A\n    B')
    assert json.loads(format_json(line)) == {**record, "pod": "shop-a"}
    assert format_text(line._replace(text="[1]")).endswith(" shop-a [1]")
