"""Plans on the replicas of earlier releases, and today's `undo` beside that of 0.2.0."""

import json
import shlex
import subprocess

from sharedlogkv.cli.__main__ import run
from sharedlogkv.client.plans import PreparedWrite
from tests.support.replica.contents import fill, read_values, with_store
from tests.upgrade.processes.test_backup_formats import serving
from tests.upgrade.releases import RELEASE_0_2, RELEASE_0_3, for_each


@for_each([RELEASE_0_2, RELEASE_0_3], slow=[RELEASE_0_2, RELEASE_0_3])
def test_a_large_import_beside_another_writer_is_checked_and_taken_back(release, tmp_path, capfd, monkeypatch):
    async def send_later(write, store):
        await store.put("key/worker", "", ttl_seconds=600)
        return await send(write, store)

    send, file = PreparedWrite.send, tmp_path / "new.json"
    monkeypatch.setattr(PreparedWrite, "send", send_later)
    file.write_text(json.dumps(dict.fromkeys(range(150), "new")))
    with serving(release) as url:
        fill(url, 150)
        before, environ = read_values(url), {"SLKV_URL": url}
        assert run(["import", str(file), "--prefix=key", "--prune", "--yes"], environ) == 0
        assert run([*shlex.split(capfd.readouterr().out.partition("back: slkv")[2]), "--yes"], environ) == 0
        assert read_values(url) == before | {"key/worker": b""}


async def change_leased_keys(store):
    await store.delete_in_parts("")
    live, other, ended = [await store.leases.grant(600) for _ in range(3)]
    forms = {"plain": None, "live": live.id, "other": other.id, "ended": ended.id}
    pairs = [(old, new) for old in (*forms, "absent") for new in (*forms, "absent")]
    for side in (0, 1):
        revision = (await store.put("marker", "")).revision
        for pair in pairs:
            key, form = "-".join(pair), pair[side]
            await (store.put(key, str(side), lease=forms[form]) if form in forms else store.delete(key))
    await store.leases.revoke(ended.id)
    return revision


@for_each([RELEASE_0_2], slow=[RELEASE_0_2])
def test_an_undo_treats_leases_and_empty_states_as_the_release_did_but_leaves_released_keys_free(release):
    def run_released(words, _):
        return subprocess.run([*release.replica_program()[:-1], "sharedlogkv.cli", *words], check=False).returncode

    def undo(program):
        return [
            (program(["undo", "--all", f"--to={point}", "--yes", "--url", url], {}), read_values(url))
            for point in (with_store(url, change_leased_keys), 1)
        ]

    with serving(release) as url:
        released = undo(run_released)
        assert ([status for status, _ in released], released[0][1]["live-absent"]) == ([0, 0], b"0")
        for _, values in released:
            del values["live-absent"], values["other-absent"], values["live-ended"], values["other-ended"]
        assert undo(run) == released
