"""Commands that are given the wrong thing say what it is."""

import pytest

from sharedlogkv.cli.migration.target import MARKER_KEY


@pytest.mark.parametrize("command", ["restore FILE", "import FILE --prefix p/", "import-etcd --from FILE --to URL"])
def test_a_snapshot_of_etcd_gets_the_steps_that_import_it(command, start_store, slkv, tmp_path):
    url, snapshot = start_store().url, tmp_path / "snap.db"
    snapshot.write_bytes(bytes(8) + b"\4" + bytes(7) + b"\xed\xda\x0c\xed" + bytes(8192))
    result = slkv(url, *({"FILE": snapshot, "URL": url}.get(word, word) for word in command.split()))
    assert result.status != 0
    assert "run `etcdutl snapshot restore FILE" in result.notes


def test_a_backup_of_an_unfinished_copy_warns(start_store, slkv, tmp_path):
    url = start_store().url
    assert "has not finished" not in slkv(url, "backup", tmp_path / "a.slkv.gz").notes
    slkv(url, "put", MARKER_KEY.decode(), "etcd")
    result = slkv(url, "backup", tmp_path / "b.slkv.gz")
    assert result.status == 0
    assert "`import-etcd` has not finished in this store" in result.notes


def test_a_deletion_of_a_prefix_without_keys_says_so(start_store, slkv):
    result = slkv(start_store().url, "del", "--prefix", "p/*")
    assert result.status == 0
    assert "no key begins with 'p/*'; there are no wildcards" in result.notes


@pytest.mark.parametrize(
    "command",
    [
        *(f"backup FILE --verify {each}" for each in ("--at=1", "--keep=1", "--keep-for=1d", "--replace")),
        *(f"restore FILE --verify {each}" for each in ("--no-users", "--allow-empty", "--token-file=x")),
        *("restore --cancel --no-users", "restore FILE --allow-empty", "backup FOLDER --replace"),
        *("backups FOLDER --ca-file=x", "export - --prefix=p --format=env --output=json"),
    ],
)
def test_an_option_without_an_effect_gets_a_warning(command, start_store, slkv, tmp_path):
    slkv(url := start_store().url, "put", "p/A", "1")
    slkv(url, "backup", file := tmp_path / "a.slkv.gz")
    url = start_store(await_restore=True).url if command.startswith("restore") else url
    result = slkv(url, *({"FILE": file, "FOLDER": tmp_path}.get(word, word) for word in command.split()))
    assert result.status == 0
    assert f"warning: {command.split()[-1].partition('=')[0]} is not used" in result.notes
