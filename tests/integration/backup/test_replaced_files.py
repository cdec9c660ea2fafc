"""`slkv backup FILE` over an existing file."""

import pytest

from sharedlogkv.cli.backup.file_format import BackupWriter
from sharedlogkv.cli.errors import Signalled
from tests.integration.backup.s3.transfers import FOLDER
from tests.support.mock_s3 import mock_s3
from tests.support.replica.contents import fill
from tests.support.transfer import read_tree, write_tree


@pytest.fixture(params=["local", pytest.param("s3", marks=pytest.mark.slow)])
def folder(request, tmp_path):
    if request.param == "local":
        yield f"{tmp_path}/"
    else:
        with mock_s3():
            yield FOLDER


def test_a_nightly_job_goes_on_and_keeps_the_fullest_and_the_latest_loss(start_store, slkv, folder):
    url, file = start_store().url, f"{folder}nightly.slkv.gz"

    def count_keys(suffix):
        return slkv(url, "backup", "--verify", file + suffix, "-ojson").json()["keys"]

    for keys, copy in [(2, None), (0, 1), (0, None), (30, None), (1, 1), (1, None), (0, 2)]:
        slkv(url, "del", "--prefix", "key/")
        if keys:
            fill(url, keys)
        warnings = slkv(url, "backup", file, "-ojson").json()["warnings"]
        assert [f"kept as {file}.replaced-{copy}" in each for each in warnings] == [True] * bool(copy)
    assert [*map(count_keys, ["", ".replaced-1", ".replaced-2"])] == [0, 30, 1]
    assert len(slkv(url, "backups", folder, "-ojson").json()["backups"]) == 1


def test_the_backup_of_another_store_is_kept_unless_replace_is_given(start_store, slkv, tmp_path):
    first, other, path = start_store().url, start_store().url, tmp_path / "a"
    path.touch()
    assert "replaced" not in slkv(first, "backup", path).notes
    assert "replaced the backup of" in slkv(other, "backup", path, "--replace").notes
    (old,) = read_tree(tmp_path).values()
    assert slkv(first, "backup", path).status == 0
    assert read_tree(tmp_path)["a.replaced-1"] == old


@pytest.mark.parametrize(("mode", "warnings"), [(0o644, 1), (0o640, 1), (0o600, 0)])
def test_a_file_keeps_its_readers_with_a_warning(start_store, slkv, tmp_path, mode, warnings):
    url, path = start_store().url, tmp_path / "a"
    path.touch()
    path.chmod(mode)
    for _ in ("over an empty file", "over a backup"):
        result = slkv(url, "backup", path, "-ojson")
        assert len(result.json()["warnings"]) == result.notes.count("warning: others may read") == warnings
        assert path.stat().st_mode & 0o777 == mode


def test_no_copy_displaces_the_only_backup_of_a_store_and_none_piles_up(start_store, slkv, tmp_path):
    urls, path = [start_store().url for _ in range(4)], tmp_path / "a"
    stores = {slkv(url, "backup", path, "-ojson").json()["store"] for url in urls * 2}
    path.write_text("pending")
    assert "kept as" in slkv(urls[0], "backup", path).notes
    copies = [slkv(urls[0], "backup", "--verify", f"{path}.replaced-{number}", "-ojson") for number in range(1, 5)]
    assert ({each.json()["store"] for each in copies}, len(read_tree(tmp_path))) == (stores, 6)


def test_a_copy_lies_beside_the_target_of_a_link_and_spares_an_unreadable_copy(start_store, slkv, tmp_path):
    write_tree(tmp_path, {"link": "real/a", "real/a": b"old", "real/a.replaced-1": "nowhere"})
    assert slkv(start_store().url, "backup", tmp_path / "link").status == 0
    assert read_tree(tmp_path).items() >= {"real/a.replaced-1": "nowhere", "real/a.replaced-2": b"old"}.items()


def test_other_files_are_kept_and_their_copies_do_not_pile_up(start_store, slkv, tmp_path):
    url = start_store().url
    for night in (b"1", b"2", b"3"):
        write_tree(tmp_path, {"a": night, "result": night})
        assert slkv(url, "backup", tmp_path / "a", "--result-file", tmp_path / "result").status == 0
    assert [path.read_bytes() for path in sorted(tmp_path.glob("*.*"))] == [b"1", b"3"] * 2


def test_a_copy_that_is_impossible_gets_a_warning_but_loses_no_backup(start_store, slkv, tmp_path):
    (path := tmp_path / ("n" * 255)).write_text("pending")
    assert "no copy is kept" in slkv(start_store().url, "backup", path, "-ojson").json()["warnings"][0]
    before, result = read_tree(tmp_path), slkv(start_store().url, "backup", path)
    assert (result.status, "--replace" in result.notes, read_tree(tmp_path)) == (1, True, before)


def test_an_interrupted_backup_changes_no_file(start_store, slkv, tmp_path, monkeypatch):
    def interrupt(_):
        raise Signalled(2)

    monkeypatch.setattr(BackupWriter, "finish", interrupt)
    with pytest.raises(Signalled):
        slkv(start_store().url, "backup", write_tree(tmp_path, {"a": b"old"}) / "a")
    assert read_tree(tmp_path) == {"a": b"old"}
