"""A folder as the source of an import, and the file names of an export."""

import errno
import os
import unicodedata

import pytest

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.transfer.collector import VALUE_LIMIT_BYTES
from sharedlogkv.cli.transfer.folders.writer import FolderWriter
from sharedlogkv.cli.transfer.source import open_source
from tests.support.transfer import build_odd_items, parse_source, read_source, read_tree, write_tree


def export(folder, items):
    folder.mkdir(parents=True)
    writer = FolderWriter(folder)
    for name in sorted(items, reverse=True):
        writer.add(name, items[name])
    return folder


def test_ordinary_names_and_all_bytes_stay_as_they_are_in_both_directions(tmp_path):
    names = ["100%.txt", "a%20b", "a%2Fb", ".gitignore", "Größe/日本 語.yaml", "a+b", "README", "readme", "-x", "a:b?"]
    files = {name: b"\xef\xbb\xbf" + name.encode() + b"\r\n\xff" for name in names} | {"empty": b""}
    items = {name.encode(): content for name, content in files.items()}
    assert read_source(write_tree(tmp_path / "in", files)) == items
    assert read_tree(export(tmp_path / "out", items)) == files


def test_names_go_below_the_prefix_and_git_is_skipped(tmp_path):
    write_tree(tmp_path, {".git/config": b"", "module/.git": b"gitdir", "module/a": b"1", b"\xff\n": b"2"})
    assert read_source(tmp_path, prefix=b"app") == {b"app/module/a": b"1", b"app/\xff\n": b"2"}
    assert read_source(tmp_path, "--from-prefix", "module", prefix=b"app:") == {b"app:a": b"1"}


def test_a_file_is_not_dropped_for_its_suffix(tmp_path):
    assert read_source(write_tree(tmp_path, {"a.slkv-name/b": b"1"})) == {b"a.slkv-name/b": b"1"}


def test_odd_names_get_files_that_people_can_recognise(tmp_path):
    names = [b"db", b"db/", b"db/host", b"db/../x", b".git/config", b"/etc/passwd", b"..data"]
    assert set(read_tree(export(tmp_path / "out", dict.fromkeys(names, b"")))) == {
        *("db.slkv-key", "db/.slkv-key", "db/host", "db/%2E.%2Fx.slkv-key", "%2Egit%2Fconfig.slkv-key"),
        *("%2Fetc%2Fpasswd.slkv-key", "%2E.data.slkv-key"),
    }


@pytest.mark.parametrize("seed", range(2))
def test_odd_names_stay_in_their_folder_and_come_back(tmp_path, seed):
    items = build_odd_items(400, seed)
    folder = export(tmp_path / "a/b/c/d/out", items)
    paths = [os.fsencode(path) for path in read_tree(tmp_path)]
    assert all(path.startswith(b"a/b/c/d/out/") and len(path) < 800 for path in paths)
    assert not [path for path in paths if b"/.git/" in path.lower() + b"/" or b"\\" in path]
    assert read_source(folder, prefix=b"p/") == {b"p/" + name: value for name, value in items.items()}


def test_names_come_back_from_a_file_system_that_ignores_case_and_unicode_form(tmp_path, monkeypatch):
    taken = set()

    def as_on_macos(create):
        def call(path, *arguments):
            if (folded := unicodedata.normalize("NFD", os.fsdecode(path)).casefold()) in taken:
                raise OSError(errno.EEXIST, "File exists")
            taken.add(folded)
            return create(path, *arguments)

        return call

    twins = ["a", "A", "a/x", "A/x", "A/X", "\u00e9", "e\u0301", "b/../c", "b/../C", "ab", "aB", "Ab", "AB"]
    items = build_odd_items(200, 7) | {name.encode(): name.encode() for name in twins}
    with monkeypatch.context() as patch:
        patch.setattr(os, "open", as_on_macos(os.open))
        patch.setattr(os, "mkdir", as_on_macos(os.mkdir))
        folder = export(tmp_path / "out", items)
    assert not (folder / "A").exists()
    assert read_source(folder, prefix=b"p/") == {b"p/" + name: value for name, value in items.items()}


def test_a_mounted_config_map_gives_each_file_once(tmp_path, capfd):
    real = "..2026_03_01_14_05_00.123"
    files = {f"{real}/a": b"1", f"{real}/sub/b": b"2", "..data": real, "a": "..data/a", "sub": "..data/sub"}
    assert read_source(write_tree(tmp_path, files)) == {b"a": b"1", b"sub/b": b"2"}
    assert capfd.readouterr().err == ""


def test_links_inside_are_followed_also_if_the_folder_is_a_link(tmp_path):
    write_tree(tmp_path, {"in/v2/a": b"1", "in/current": "v2", "in/b": str(tmp_path / "in/v2/a"), "link": "in"})
    assert read_source(tmp_path / "link") == {b"v2/a": b"1", b"current/a": b"1", b"b": b"1"}


@pytest.mark.parametrize(
    ("target", "reason"),
    [
        ("../secret", "leads out of the folder"),
        ("../in-too", "leads out of the folder"),
        ("..", "leads out of the folder"),
        (".git/config", "into .git"),
        (".", "a folder that contains it"),
        ("missing", "leads nowhere"),
        ("link", "leads nowhere"),
        ("pipe", "a pipe, a socket or a device"),
    ],
)
def test_a_left_out_file_is_named_and_protected_from_pruning(tmp_path, capfd, target, reason):
    write_tree(tmp_path, {"secret": b"s", "in-too/s": b"s", "in/.git/config": b"s", "in/a": b"1", "in/link": target})
    os.mkfifo(tmp_path / "in/pipe")
    with open_source(parse_source(tmp_path / "in"), b"p") as source:
        assert list(source.read_items()) == [(b"p/a", b"1")]
        assert all(map(source.is_left_out, [b"p/link", b"p/pipe"]))
        assert source.is_left_out(b"p/link/s/t") == (target != "pipe")
        assert not any(map(source.is_left_out, [b"p/a", b"p/linked", b"p/gone"]))
    assert [line for line in capfd.readouterr().err.splitlines() if "in/link: left out" in line and reason in line]


def test_a_submodule_that_is_not_checked_out_is_protected_from_pruning(tmp_path, capfd):
    modules = b'[submodule "a"]\r\n\tpath = in/our lib\r\n[submodule "b"]\n\tpath = in/present\n'
    write_tree(tmp_path, {".gitmodules": modules, "in/present/a": b"1"})
    (tmp_path / "in/our lib").mkdir()
    (tmp_path / "in/emptied").mkdir()
    with open_source(parse_source(tmp_path / "in"), b"") as source:
        assert list(source.read_items()) == [(b"present/a", b"1")]
        assert [*map(source.is_left_out, [b"our lib/a", b"emptied/a", b"present/b"])] == [True, False, False]
    assert "in/our lib: left out, because it is a submodule" in capfd.readouterr().err


def test_folders_that_link_to_each_other_end(tmp_path):
    write_tree(tmp_path, {"a/x": b"1", "a/to-b": "../b", "b/y": b"2", "b/to-a": "../a"})
    assert set(read_source(tmp_path)) == {b"a/x", b"a/to-b/y", b"b/y", b"b/to-a/x"}


def test_links_that_multiply_paths_are_refused(tmp_path, monkeypatch):
    monkeypatch.setattr("sharedlogkv.cli.transfer.folders.reader._VISITS_LIMIT", 10)
    links = {f"{level}/{name}": f"../{level + 1}" for level in range(40) for name in "ab"}
    with pytest.raises(CommandFailed, match="other links lead to this link"):
        read_source(write_tree(tmp_path, links | {"40/x": b""}))


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"a": b"1", "a.slkv-key": b"2"}, "'a' has another value in"),
        ({"a+00.slkv-key": b"2"}, r"a\+00.slkv-name, which is missing"),
        ({"a+00.slkv-key": b"2", "a+00.slkv-name": "../outside"}, r"a\+00.slkv-name, which is missing"),
        ({"sub/.slkv-unfinished/x": b""}, "sub/: an export into this folder has not finished"),
        ({"%00Slkv%2Fx.slkv-key": b""}, "reserved for the store's own records"),
        ({".slkv-key": b""}, "the key is empty"),
        ({"a+00.slkv-key": b"", "a+00.slkv-name": b"x" * 4097}, "has 4,097 bytes"),
        ({"a.slkv.gz": b"", "notes": b""}, "add --format backup .* or --format folder"),
    ],
)
def test_a_fault_names_the_file_and_the_cause(tmp_path, files, message):
    (tmp_path / "outside").write_text("name")
    with pytest.raises(CommandFailed, match=f"^{tmp_path}/in.*{message}"):
        read_source(write_tree(tmp_path / "in", files))


def test_a_huge_file_is_refused_before_it_is_read(tmp_path):
    with (tmp_path / "image").open("wb") as file:
        file.truncate(VALUE_LIMIT_BYTES << 8)
    with pytest.raises(CommandFailed, match="image: the value is too large"):
        read_source(tmp_path)


@pytest.mark.parametrize("call", ["open", "scandir"])
def test_an_unreadable_file_or_folder_ends_the_import(tmp_path, monkeypatch, call):
    def refuse(path, *arguments):  # modes do not stop root
        if b"/closed" in os.fsencode(path):
            raise PermissionError(errno.EACCES, "Permission denied")
        return real(path, *arguments)

    write_tree(tmp_path, {"closed/a": b""})
    real = getattr(os, call)
    with monkeypatch.context() as patch:
        patch.setattr(os, call, refuse)
        with pytest.raises(CommandFailed, match=r"can't read .*/closed(/a)?: Permission denied") as raised:
            read_source(tmp_path)
    assert raised.value.status is ExitStatus.ACCESS_DENIED
