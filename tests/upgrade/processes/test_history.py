"""Commands and replicas of different releases read the past together."""

import json

from sharedlogkv.cli.__main__ import run
from tests.support.replica.cli import build_environ
from tests.support.replica.contents import take_moment, with_store
from tests.support.replica.process import leading
from tests.upgrade.processes.test_backup_formats import serving
from tests.upgrade.releases import RELEASE_0_2, RELEASE_0_4, for_each
from tools import commands


@for_each([RELEASE_0_2], slow=[RELEASE_0_2])
def test_history_watch_diff_and_get_work_without_times(release, capfd):
    def slkv(*words):
        assert run([*map(str, words), "--timeout=60"], {"SLKV_URL": url}) == 0
        return capfd.readouterr().out

    with serving(release) as url:
        moments = []
        for words in (("put", "a", "1"), ("put", "a", "2"), ("del", "a"), ("put", "b", "3")):
            slkv(*words)
            moments.append(take_moment())

        title, *rows = (line.split() for line in slkv("history", "a").splitlines())
        assert title == ["REVISION", "EVENT", "KEY", "VALUE"]
        assert [row[1:] for row in rows] == [["put", "a", "1"], ["put", "a", "2"], ["delete", "a"]]
        assert slkv("history", "--from", moments[0], "--to", moments[1]).split()[4:] == rows[1]
        assert slkv("watch", "--from", moments[0], "--count", 1).split() == rows[1]
        assert slkv("diff", "--from", moments[0]) == "- a   1\n+ b   3\n"
        assert json.loads(slkv("get", "a", "--at", moments[1], "-o", "json")).keys() == {"key", "value", "version"}
        item = with_store(url, lambda store: store.get("b", metadata=True))
        assert (item.value, item.time, item.user) == (b"3", None, None)


@for_each([RELEASE_0_4])
def test_the_command_of_either_version_undoes_to_a_moment_at_a_replica_of_the_other(release):
    today, earlier = build_environ(), build_environ(PYTHONPATH=str(release.unpack() / "client"))
    with serving(release) as old, leading() as replica:
        for environ, url in ((today, old), (earlier, f"http://127.0.0.1:{replica.http_port}")):
            with_store(url, lambda store: store.put("a", "good"))
            moment = take_moment()
            with_store(url, lambda store: store.put("a", "bad"))
            commands.run("slkv", "undo", "--all", "--yes", f"--to={moment}", f"--url={url}", environ=environ)
            assert with_store(url, lambda store: store.get("a")).value == b"good"
