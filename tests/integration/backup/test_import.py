"""`slkv import`: its plan and its writes. The formats of its sources have their own tests."""

import json
import os
import pty
import re
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.errors import ExitStatus
from sharedlogkv.cli.plans import execution, lock
from sharedlogkv.cli.scope import Scope
from sharedlogkv.client import OutcomeUnknown, Put
from sharedlogkv.client.messages import Request
from sharedlogkv.client.plans import PreparedWrite
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.cli import build_environ
from tests.support.replica.contents import fill, read_values, with_store
from tests.support.replica.everyday import list_blocks


@pytest.fixture
def save(tmp_path):
    """Returns a new folder with these files."""

    def save_folder(files):
        folder = tmp_path / str(len(list(tmp_path.iterdir())))
        folder.mkdir()
        for name, content in files.items():
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).write_bytes(content)
        return folder

    return save_folder


@pytest.fixture
def meanwhile(monkeypatch):
    """Takes a store's URL and a function of a client. The function runs while the user reads the plan."""

    def answer_after(url, work):
        def answer(**_):
            with ThreadPoolExecutor() as pool:
                pool.submit(with_store, url, work).result()

        monkeypatch.setattr(execution, "require_consent", answer)

    return answer_after


def put(url, values, **options):
    async def work(store):
        return [await store.put(key, value, **options) for key, value in values.items()][-1].revision

    return with_store(url, work)


def read_versions(url):
    return {item.key: item.version for item in with_store(url, lambda store: store.list(consistency="linearizable"))}


def test_an_import_writes_only_what_differs_at_one_revision_and_names_its_undo(start_store, slkv, save):
    url = start_store().url
    revision = put(url, dict.fromkeys(("config/same", "config/changed", "config/gone", "config2/a", "config"), b"old"))
    before, versions = read_values(url), read_versions(url)
    words = "import", save({"same": b"old", "changed": b"new", "db/new": b""}), "--prefix", "config"

    dry, unasked = slkv(url, *words, "--dry-run"), slkv(url, *words, "--prune", "--keys-only")
    assert (dry.status, unasked.status, read_versions(url)) == (0, ExitStatus.USAGE, versions)
    assert dry.output.splitlines()[1:3] == ["~ config/changed   old -> new", "+ config/db/new   (empty)"]
    assert "--prune would delete 1 key" in dry.notes
    assert unasked.output.splitlines()[1:4] == ["~ config/changed", "+ config/db/new", "- config/gone"]

    done = slkv(url, *words, "--prune", "-y")
    assert "not atomic" not in done.output
    del versions["config/gone"]
    versions |= dict.fromkeys(("config/changed", "config/db/new"), revision + 1)
    assert read_versions(url) == versions
    again = slkv(url, *words, "--prune", "-o", "json").json()
    assert (again["written"], again["keys"], again["planRevision"], again["revision"]) == (0, 3, revision + 1, None)

    assert done.output.endswith(f"slkv undo --prefix config/ --revision {revision + 1}\n")
    assert slkv(url, *shlex.split(done.output.rpartition("slkv ")[2]), "-y").status == 0
    assert read_values(url) == before


@pytest.mark.parametrize("prefix", ["-a b/", "it's/\udcff/", "a\\x41/"])
def test_the_named_undo_works_for_an_odd_prefix_in_a_new_store(start_store, slkv, save, prefix):
    url = start_store().url
    output = slkv(url, "import", save({"a": b"1"}), f"--prefix={prefix}", "-y").output
    assert read_values(url) == {f"{prefix}a": b"1"}
    assert slkv(url, *shlex.split(output.rpartition("slkv ")[2]), "-y").status == 0
    assert read_values(url) == {}


def test_the_named_undo_goes_to_the_store_of_the_options_with_their_token(start_store, slkv, save):
    rules = [{"prefix": "p/", "actions": ["read", "write"]}]
    other, url = start_store().url, start_store(policy=build_policy(build_user("ci", rules=rules))).url
    put(other, {"p/a": b"other"})
    folder = save({"a": token_of("ci").encode()})
    output = slkv(other, "import", folder, "--prefix=p", "-y", "--url", url, "--token-file", folder / "a").output
    assert "1 to delete" in slkv(other, *shlex.split(output.rpartition("slkv ")[2]), "-y").output
    assert read_values(other) == {"p/a": b"other"}


def test_the_undo_of_the_plugin_names_the_store_and_its_namespace():
    arguments = parse_arguments(["import", "settings", ".", "--all", "-n", "shop", "--as", "ci"], {}, is_plugin=True)
    command = execution.format_undo(arguments, Scope(b"", is_prefix=True), "--to", "7")
    assert command == "kubectl slkv undo settings --namespace=shop --as=ci --all --to 7"


@pytest.mark.parametrize("words", [(), ("--prefix", ""), ("--prefix", "a", "--all")])
def test_an_import_needs_a_prefix_or_the_option_for_none(slkv, words):
    with pytest.raises(SystemExit, match="2"):
        slkv("http://127.0.0.1:1", "import", ".", "--yes", *words)


def test_an_empty_source_prunes_nothing(start_store, slkv, save):
    url = start_store().url
    fill(url, 1)
    words = "import", save({".git/HEAD": b""}), "--prefix=key/", "--yes"
    assert slkv(url, *words, "--prune").status == ExitStatus.CONDITION_FAILED
    assert "has no keys" in slkv(url, *words).output
    emptied = save({".gitkeep": b"", "db/.DS_Store": b"1"})
    assert "only placeholders" in slkv(url, "import", emptied, "--prefix=key/", "--yes", "--prune").notes
    assert len(read_values(url)) == 1


def test_a_key_behind_a_link_that_is_not_followed_is_not_pruned(start_store, slkv, save):
    url = start_store().url
    put(url, {"link/a": b"1", "gone": b"1"})
    folder = save({"a": b"1"})
    (folder / "link").symlink_to(save({"a": b"2"}))
    assert slkv(url, "import", folder, "--all", "--prune", "-y").status == 0
    assert read_values(url) == {"a": b"1", "link/a": b"1"}


@pytest.mark.parametrize("key", ["p/changed", "p/new", "p/gone", "p/same"])
def test_nothing_of_a_small_import_is_written_if_a_key_has_changed(start_store, slkv, save, meanwhile, key):
    url = start_store().url
    put(url, dict.fromkeys(("p/changed", "p/gone", "p/same"), b"old"))
    before = read_values(url)
    meanwhile(url, lambda store: store.put(key, "theirs"))
    result = slkv(url, "import", save({"changed": b"new", "new": b"new", "same": b"old"}), "--prefix=p", "--prune")
    assert (result.status, read_values(url)) == (ExitStatus.CONDITION_FAILED, before | {key: b"theirs"})
    assert f"nothing was written, because somebody has changed the key '{key}'" in result.notes


@pytest.mark.parametrize(("count", "size_bytes", "is_atomic"), [(128, 1, True), (129, 1, False), (3, 6000, False)])
def test_the_plan_says_truly_whether_it_is_atomic(start_store, slkv, save, count, size_bytes, is_atomic):
    url = start_store(value_limit_bytes=100_000).url
    files = {str(number): bytes(size_bytes) for number in range(count)}  # JSON needs six bytes for a zero
    result = slkv(url, "import", save(files), "--all", "-y", "-o", "json")
    assert (result.json()["atomic"], "not atomic" not in result.notes) == (is_atomic, is_atomic)
    assert (len(set(read_versions(url).values())) == 1) is is_atomic
    assert read_values(url) == files


@pytest.mark.parametrize("key", ["p/new17", "p/same0000199"])
@pytest.mark.parametrize("count", [18, 130])
def test_an_import_of_any_size_writes_nothing_after_a_conflict_during_its_question(
    start_store, slkv, save, meanwhile, count, key
):
    url = start_store().url
    fill(url, 200, prefix="p/same")
    before = read_values(url)
    files = {name[2:]: value for name, value in before.items()} | {f"new{number}": b"" for number in range(count)}
    meanwhile(url, lambda store: store.put(key, "theirs"))
    result = slkv(url, "import", save(files), "--prefix=p", "--prune")
    assert (result.status, read_values(url)) == (ExitStatus.CONDITION_FAILED, before | {key: b"theirs"})
    assert f"nothing was written, because somebody has changed the key '{key}'" in result.notes


@pytest.fixture
def before_writes(monkeypatch):
    """Takes the keys that another client writes, one before each write of a plan."""

    def insert(*keys):
        async def send_later(write, store):
            if key := next(rest, None):
                await store.put(key, "theirs")
            return await send(write, store)

        rest, send = iter(keys), PreparedWrite.send
        monkeypatch.setattr(PreparedWrite, "send", send_later)

    return insert


def take_back(slkv, url, text):
    return slkv(url, *shlex.split(re.search(r"slkv (undo [^`\n]*)", text)[1]), "-y")


def test_a_large_import_leaves_out_a_key_that_changes_on_its_way_and_then_deletes_nothing(
    start_store, slkv, save, before_writes
):
    url = start_store().url
    put(url, {"old": b"1"})
    files = {str(number): b"ours" for number in range(130)}
    before_writes("17")
    result = slkv(url, "import", save(files), "--all", "--prune", "-y")
    assert (result.status, read_values(url)) == (ExitStatus.CONDITION_FAILED, files | {"17": b"theirs", "old": b"1"})
    assert "left out '17'" in result.notes
    assert "Wrote 129 keys" in result.output


def test_an_import_that_lands_beside_a_new_key_keeps_it_and_warns(start_store, slkv, save, before_writes):
    url = start_store().url
    before_writes("0")
    result = slkv(url, "import", save({"a": b"1"}), "--all", "--prune", "-y")
    assert (result.status, list(read_values(url))) == (0, ["0", "a"])
    assert "warning: another client has changed 1 key since the plan, such as '0'" in result.notes


@pytest.mark.parametrize(
    ("options", "status"), [(["--yes"], ExitStatus.OK), ([], ExitStatus.CONDITION_FAILED)], ids=["unasked", "asked"]
)
@pytest.mark.parametrize("path", ["/v1/unknown", "/v1/txn"], ids=["old replica", "old leader"])
def test_without_a_lock_a_plan_is_written_and_a_new_key_during_its_question_may_be_a_plans(
    start_store, slkv, save, meanwhile, monkeypatch, options, status, path
):
    async def call_lock(store, *_, **__):
        return (await store.transport.call(Request("POST", path, body=b"{}"))).json()

    url = start_store().url
    monkeypatch.setattr(lock, "call_lock", call_lock)
    meanwhile(url, lambda store: store.put("theirs", "1"))
    result = slkv(url, "import", save({"a": b"1"}), "--all", "--prune", *options)
    assert (result.status, list(read_values(url))) == (status, ["theirs" if status else "a"])


def test_without_a_lock_an_import_fails_if_a_key_that_it_has_written_differs_at_its_end(
    start_store, slkv, save, before_writes, monkeypatch
):
    async def call_lock(store, *_, **__):
        return (await store.transport.call(Request("POST", "/v1/unknown"))).json()

    url = start_store().url
    monkeypatch.setattr(lock, "call_lock", call_lock)
    monkeypatch.setattr("sharedlogkv.cli.plans.writes.PARALLEL_PARTS", 1)
    before_writes(None, "0")
    result = slkv(url, "import", save({str(number): b"1" for number in range(130)}), "--all", "--yes")
    assert (result.status, "not as planned" in result.notes) == (ExitStatus.CONDITION_FAILED, True)


def test_a_large_renaming_and_its_undo_always_show_all_old_keys_or_all_new_keys(start_store, slkv, save):
    url = start_store().url
    first, old, new = fill(url, 70), read_values(url), {f"new{number}": b"" for number in range(70)}
    take_back(slkv, url, slkv(url, "import", save(new), "--all", "--prune", "-y").output)
    states = [with_store(url, lambda store, at=at: store.list(revision=at)) for at in range(first + 1, first + 5)]
    assert [{item.key: item.value for item in state} for state in states] == [old | new, new, old | new, old]


def test_the_way_back_of_a_large_import_and_of_its_undo_spare_other_writes(start_store, slkv, save, before_writes):
    url = start_store().url
    before_writes("x", None, None, None, "y")
    result = slkv(url, "import", save({str(number): b"" for number in range(520)}), "--all", "-y", "-o", "json")
    put(url, {"z": b"theirs", "7": b"theirs"})
    imported, undone = read_values(url), take_back(slkv, url, result.json()["undoCommand"])
    assert (undone.status, read_values(url)) == (0, dict.fromkeys("7xyz", b"theirs"))
    assert (take_back(slkv, url, undone.output).status, read_values(url)) == (0, imported)


def test_the_way_back_includes_a_write_whose_answer_was_lost(start_store, slkv, save, monkeypatch):
    async def lose_answer(write, store):
        monkeypatch.undo()
        await write.send(store)
        await store.put("later", "theirs")
        raise OutcomeUnknown("no answer")

    url = start_store().url
    monkeypatch.setattr(PreparedWrite, "send", lose_answer)
    result = slkv(url, "import", save({str(number): b"" for number in range(130)}), "--all", "-y")
    assert "may be incomplete" in result.notes
    assert (take_back(slkv, url, result.notes).status, read_values(url)) == (0, {"later": b"theirs"})


def test_a_plan_that_deletes_most_keys_warns_and_an_option_refuses_it(start_store, slkv, save):
    url = start_store().url
    fill(url, 3)
    words = "import", save({"message": b"404"}), "--prefix=key", "--prune", "-y"
    assert (slkv(url, *words, "--max-deletions=2").status, len(read_values(url))) == (ExitStatus.CONDITION_FAILED, 3)
    assert "deletes most keys, 3 of 3" in slkv(url, *words[:-1], "--dry-run").notes
    assert (slkv(url, *words, "--max-deletions=3").status, len(read_values(url))) == (0, 1)


def test_neither_the_plan_of_a_secret_nor_its_way_back_shows_a_value(start_store, slkv, save):
    url = start_store().url
    put(url, {"p/password": b"hunter1"})
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "data": {"password": "aHVudGVyMg=="}}
    result = slkv(url, "import", save({"s.json": json.dumps(secret).encode()}) / "s.json", "--prefix=p", "-y")
    assert read_values(url) == {"p/password": b"hunter2"}
    assert "hunter" not in str((result, take_back(slkv, url, result.output)))
    assert read_values(url) == {"p/password": b"hunter1"}


@pytest.mark.parametrize(("count", "theirs"), [(3, 3), (3, 1), (130, 100)])
def test_two_equal_imports_at_once_both_succeed(start_store, slkv, save, meanwhile, count, theirs):
    url = start_store().url
    files = {str(number): b"1" for number in range(count)}
    meanwhile(url, lambda store: store.transaction(then=[Put(str(number), "1") for number in range(theirs)]))
    assert slkv(url, "import", save(files), "--all", "-o", "json").json()["written"] == count - theirs
    assert read_values(url) == files


def test_keys_with_leases_are_left_out_and_locks_always(start_store, slkv, save):
    url = start_store().url
    put(url, dict.fromkeys(("p/same", "p/differs", "p/registered"), b"old"), ttl_seconds=600)
    lease = with_store(url, lambda store: store.leases.grant(600)).id
    lock = f"p/job/lock-{lease}"
    put(url, {lock: b"old"}, lease=lease)
    before = read_versions(url)
    words = "--prefix=p/", "--prune", "-y", "-o", "json"

    assert slkv(url, "import", save({"same": b"old"}), *words).json()["leased"] == 3
    folder = save({"same": b"old", "differs": b"new"})
    result = slkv(url, "import", folder, *words)
    assert (result.status, read_versions(url)) == (ExitStatus.CONDITION_FAILED, before)
    reasons = {each["key"]: each["reason"] for each in json.loads(result.output)["leftOut"]}
    assert reasons == {"p/differs": "leased", lock: "lock", "p/registered": "leased"}

    assert slkv(url, "import", folder, *words, "--with-leases").status == 0
    items = with_store(url, lambda store: store.list(consistency="linearizable"))
    assert {item.key: bool(item.lease) for item in items} == {"p/differs": False, lock: True, "p/same": True}


def test_a_value_above_the_limit_is_named_before_anything_is_written(start_store, slkv, save):
    url = start_store(value_limit_bytes=5000).url
    for option in ("--yes", "--dry-run"):
        result = slkv(url, "import", save({"a": b"1", "big": bytes(5001)}), "--all", option)
        assert (result.status, read_values(url)) == (ExitStatus.USAGE, {})
        assert "big: the value of 'big' has 5,001 bytes, and the store accepts 5,000" in result.notes
    assert slkv(url, "import", save({"big": bytes(5000)}), "--all", "-y").status == 0


def test_missing_rights_are_named_before_anything_is_written(start_store, slkv, save):
    rules = [{"prefix": "p/", "actions": ["read"]}, {"prefix": "p/1", "actions": ["write"]}]
    url = start_store(policy=build_policy(build_user("ci", rules=rules))).url
    folder, token = save({str(number): b"" for number in range(100, 300)}), token_of("ci")
    refused, dry = (slkv(url, "import", folder, "--prefix=p", each, SLKV_TOKEN=token) for each in ("-y", "--dry-run"))
    assert (refused.status, dry.status) == (ExitStatus.ACCESS_DENIED, 0)
    assert all("may not write 'p/200' and 99 other keys" in result.notes for result in (refused, dry))
    partial = slkv(url, "import", folder, "--all", "--prune", "-y", SLKV_TOKEN=token)
    assert (partial.status, "may read only a part" in partial.notes) == (ExitStatus.ACCESS_DENIED, True)
    assert not with_store(url, lambda store: store.list("p/", consistency="linearizable"), bearer_token=token)


@pytest.mark.parametrize("mode", [WriteMode.LEADERLESS, WriteMode.READ_ONLY])
def test_a_store_without_a_leader_shows_the_plan_and_is_refused_before_the_question(start_store, slkv, save, mode):
    result = slkv(start_store(write_mode=mode).url, "import", save({"a": b"1"}), "--all")
    assert (result.status, result.output.splitlines()[1]) == (ExitStatus.FAILED, "+ a   1")
    assert f"writeMode {mode.value}" in result.notes


def test_a_quota_stops_a_small_import_as_a_whole_and_a_large_one_says_how_to_go_on(start_store, slkv, save):
    url = start_store(policy=build_policy(open=True, quotas=[{"prefix": "p/", "maxBytes": 50_000}])).url
    small = slkv(url, "import", save({"a": b"1", "b": bytes(50_000)}), "--prefix=p", "-y")
    assert (small.status, read_values(url)) == (ExitStatus.FAILED, {})
    assert "slkv: nothing was written\n" in small.notes
    large = slkv(url, "import", save({str(number): b"" for number in range(200)}), "--prefix=p", "-y")
    assert (large.status, 0 < len(read_values(url)) < 200) == (ExitStatus.FAILED, True)
    assert "its quota is 50000" in large.notes
    assert "may be incomplete; repeat it, or take it back with `slkv undo --prefix p/" in large.notes


def test_a_source_on_standard_input_leaves_the_question_to_the_terminal(start_store):
    url = start_store().url
    keyboard, terminal = pty.openpty()
    os.write(keyboard, b"y\n")
    words = ["setsid", "--ctty", "--wait", "sh", "-c", """echo '{"a": "1"}' | slkv import - --prefix p"""]
    streams = {"stdin": terminal, "stderr": terminal, "stdout": subprocess.DEVNULL}
    status = subprocess.run(words, env=build_environ(SLKV_URL=url), timeout=120, check=False, **streams).returncode
    os.close(keyboard)
    os.close(terminal)
    assert (status, read_values(url)) == (0, {"p/a": b"1"})


def test_a_plan_that_can_not_be_shown_is_not_carried_out(start_store, save):
    url = start_store().url
    words = ["sh", "-c", 'slkv import "$0" --all --yes > /dev/full', save({"a": b"1"})]
    result = subprocess.run(words, env=build_environ(SLKV_URL=url), capture_output=True, timeout=120, check=False)
    assert (result.stderr, read_values(url)) == (b"slkv: can't write the output: No space left on device\n", {})


def test_a_backup_brings_back_the_larger_values_of_etcds_api(start_store, slkv, tmp_path):
    source, target = start_store().url, start_store(value_limit_bytes=1_000_000).url
    put(source, {"p/large": bytes(1 << 20), "p/small": b"1", "q/other": b"1"})
    assert slkv(source, "backup", tmp_path / "backup").status == 0
    assert slkv(target, "import", tmp_path / "backup", "--prefix=p", "-y").status == 0
    assert read_values(target) == {"p/large": bytes(1 << 20), "p/small": b"1"}


def test_the_recipes_for_files_and_for_a_backup_work_as_written(start_store, slkv, tmp_path, monkeypatch):
    url = start_store().url
    put(url, {"shop/db/host": b"db1.internal", "shop/old-flag": b"on", "blog/title": b"old"})
    monkeypatch.chdir(tmp_path)
    before = read_values(url)
    assert slkv(url, "backup", "settings.slkv.gz").status == 0
    put(url, {"blog/title": b"new"})
    (tmp_path / "config/db").mkdir(parents=True)
    (tmp_path / "config/db/host").write_text("db2.internal")
    (tmp_path / "config/db/port").write_text("5432")
    files, backup = list_blocks("Load files from git", "text")

    command, *lines = files.splitlines()
    result = slkv(url, *shlex.split(command.removeprefix("$ slkv ")))
    assert re.sub(r"\d+\.?$", "N", result.output, flags=re.MULTILINE).splitlines() == [
        re.sub(r"\d+\.?$", "N", line) for line in lines
    ]
    assert slkv(url, *shlex.split(backup.removeprefix("$ slkv ")), "--yes").status == 0
    assert read_values(url) == before | {"blog/title": b"new"}
