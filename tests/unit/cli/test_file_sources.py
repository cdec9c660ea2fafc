"""JSON, .env files, Consul's exports and backups as the source of an import, and as an export writes them."""

import base64
import gzip
import json
import random
import re
import subprocess

import dotenv
import pytest

from sharedlogkv.cli.backup.file_format import BackupWriter
from sharedlogkv.cli.backup.header import AccountSummary, Header
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.transfer.collector import Remarks
from sharedlogkv.cli.transfer.formats import consul, env, json_object, text
from sharedlogkv.cli.transfer.source import open_source
from sharedlogkv.cli.transfer.spool import open_spool
from sharedlogkv_replica.core.keys import is_user_key
from tests.support.saved_forms import SAVED_FORMS
from tests.support.transfer import build_odd_items, parse_source, read_source

JSON = r"""{
  "text": "Gr\u00f6ße \ud83d\ude00\n", "price": 1.50, "big": 12345678901234567890123, "small": -1E-07,
  "on": true, "none": null, "list": [1.0,
 {"a": "]"}], "nothing": {},
  "db": {"host": "x", "pool": {"size": 5}}, "db/port": "5432", "raw": {"$base64": "/w=="}, "$base64:/w==": ""
}"""
JSON_ITEMS = {
    b"text": "Größe \U0001f600\n".encode(),
    b"price": b"1.50",
    b"big": b"12345678901234567890123",
    b"small": b"-1E-07",
    b"on": b"true",
    b"none": b"null",
    b"list": b'[1.0,\n {"a": "]"}]',
    b"nothing": b"{}",
    b"db/host": b"x",
    b"db/pool/size": b"5",
    b"db/port": b"5432",
    b"raw": b"\xff",
    b"\xff": b"",
}
ENV = r'''# Größe

export PLAIN=one two  # note
  SPACED = x
EMPTY=
COMMENTED= # note
COLOUR=#fff
URL=http://h/?a=b#c
export=1
PATH_OF_WINDOWS=C:\new\temp
SINGLE='a "b" \n $HOME # c\' # note
DOUBLE="a 'b' \"c\"\n\t\\ \$HOME # d"
PATTERN="^\d+$"
PEM="-----BEGIN-----
# inside
-----END-----"
REFERENCE=${HOME}/x
spring.profile-name=it's
PLAIN="one two"'''
ENV_ITEMS = {
    b"PLAIN": b"one two",
    b"SPACED": b"x",
    b"EMPTY": b"",
    b"COMMENTED": b"",
    b"COLOUR": b"#fff",
    b"export": b"1",
    b"URL": b"http://h/?a=b#c",
    b"PATH_OF_WINDOWS": rb"C:\new\temp",
    b"SINGLE": b'a "b" \\n $HOME # c\\',
    b"DOUBLE": b"a 'b' \"c\"\n\t\\ $HOME # d",
    b"PATTERN": rb"^\d+$",
    b"REFERENCE": b"${HOME}/x",
    b"PEM": b"-----BEGIN-----\n# inside\n-----END-----",
    b"spring.profile-name": b"it's",
}
CONSUL = """[
\t{"key": "app/", "flags": 0, "value": ""},
\t{"key": "app/a", "flags": 42, "value": "/wA="},
\t{"LockIndex": 0, "Key": "app/empty", "Flags": 0, "Value": null},
\t{"key": "app/folder/", "value": "eA=="}
]"""
CONSUL_ITEMS = {b"app/a": b"\xff\0", b"app/empty": b"", b"app/folder/": b"x"}
SAMPLES = {"json": (JSON, JSON_ITEMS), "env": (ENV, ENV_ITEMS), "consul": (CONSUL, CONSUL_ITEMS)}


@pytest.fixture
def save(tmp_path):
    def save_file(content, name="source"):
        (tmp_path / name).write_bytes(content.encode() if isinstance(content, str) else content)
        return tmp_path / name

    return save_file


@pytest.mark.parametrize("sample", SAMPLES)
def test_a_file_is_recognised_and_read_however_it_was_saved(save, sample):
    content, items = SAMPLES[sample]
    for name, form in SAVED_FORMS.items():
        assert read_source(save(form(content))) == items, name


@pytest.mark.parametrize("sample", SAMPLES)
def test_the_result_does_not_depend_on_where_a_chunk_ends(save, monkeypatch, sample):
    content, items = SAMPLES[sample]
    for size in range(1, 30):
        monkeypatch.setattr(text, "CHUNK_CHARACTERS", size)
        assert read_source(save(SAVED_FORMS["CRLF" if size % 3 else "UTF-16"](content))) == items, size


@pytest.mark.parametrize(
    ("sample", "notes"),
    [
        ("json", ["line 3: null is imported as the text"]),
        ("env", ["line 17: the value is taken as written"]),
        ("consul", ["line 2: left out, because it only marks a folder", "line 3: the key is imported without its fl"]),
    ],
)
def test_a_note_names_each_line_that_other_programs_read_differently(save, capfd, sample, notes):
    read_source(save(SAMPLES[sample][0]))
    lines = capfd.readouterr().err.splitlines()
    assert all(note in line for note, line in zip(notes, lines, strict=True))


@pytest.mark.parametrize("value", ["1 B=2", "1;", "one \\", r"$'a\nb'"])
def test_a_note_names_a_line_that_a_shell_would_split(save, capfd, value):
    assert read_source(save(f"DSN=a=1;b=2;\nexport A={value}\n"))[b"A"] == value.encode()
    (note,) = capfd.readouterr().err.splitlines()
    assert "line 2: the value is the whole rest of the line" in note


def test_joined_env_files_may_each_have_a_byte_order_mark(save):
    assert read_source(save("\ufeffA=1\r\n\ufeffB=2\r\n\ufeff# note")) == {b"A": b"1", b"B": b"2"}


def test_nested_objects_can_be_kept_as_values(save):
    path = save('{"flag": {"on": true,  "share": 0.10}, "raw": {"$base64": "/w=="}}')
    assert read_source(path, "--keep-objects") == {b"flag": b'{"on": true,  "share": 0.10}', b"raw": b"\xff"}


@pytest.mark.parametrize(
    ("name", "content", "line", "cause"),
    [
        ("a.json", '{"a": 1,\n"a": 1}', 2, "'a' is also in .*line 1"),
        ("a.json", '{"a": {"x": 1},\n"a": {"y": 2}}', 2, "'a' is also in .*line 1"),
        ("a.json", '{"a": {"b": 1},\n"a/b": 2}', 2, "'a/b' has another value in .*line 1"),
        ("a.json", '{\n"a": "secret",\n}', 2, "a comma has nothing after it"),
        ("a.json", '{"a": [\n1,\n]}', 2, "a comma has nothing after it"),
        ("a.json", '{"a": 1\n"b": 2}', 2, "expected a comma"),
        ("a.json", '{\n// note\n"a": 1}', 2, "JSON has no comments"),
        ("a.json", '// note\n{"a": 1}', 1, "JSON has no comments"),
        ("a.json", "{\n'a': 1}", 2, "plain double quotes"),
        ("a.json", '{\n\n"a": secret}', 3, "expected a value"),
        ("a.json", '{\n"a": "C:\\secret"}', 2, "a backslash begins no escape"),
        ("a.json", '{\n"a": "secret\n}', 2, "lacks its closing quote"),
        ("a.json", '{\n"a": NaN}', 2, "JSON has no NaN"),
        ("a.json", '{\n"a": 007}', 2, "expected a comma"),
        ("a.json", '{\n"a": "\\ud83d"}', 2, "half of a surrogate pair"),
        ("a.json", '{"a": 1,\n"b": 2', 2, "ends too early"),
        ("a.json", '{"a": 1}\n{"b": 2}', 2, "expected the end of the file"),
        ("a.json", '{\n"a": {"$base64": "secret!"}}', 2, "base64"),
        ("a.json", '{\n"": 1}', 2, "the key is empty"),
        ("a.json", '{"a":' * 200, 1, "nested more than"),
        ("a.json", '{"a":' + "[" * 200_000, 1, "nested too deeply"),
        ("a.json", "", 1, "expected a JSON object"),
        ("a.json", "[1, 2]", 1, "other JSON must be an object"),
        ("a.json", b'{\n"a": "secr\xe9t"}', 2, "save the file as UTF-8"),
        ("a.json", '{"a": 1}'.encode("utf-16-le"), 1, "UTF-16 without a byte order mark"),
        ("a.json", '[\n{"key": "a", "flags": 0, "value": "secret"}]', 2, "base64"),
        ("a.json", '[\n{"key": "a", "value": "true"}]', 2, "may be plain text"),
        ("a.json", '[\n{"key": "a", "key": "b", "value": ""}]', 2, "a member twice"),
        ("a.json", '[{"key":"a","value":""},\n{"key":"b","value":"","namespace":"n"}]', 2, "another namespace"),
        (".env", "A=1\n\nA=secret", 3, "'A' has another value in .*line 1"),
        (".env", "A=1\r\nsecret", 2, "has no `=`"),
        ("app.env", 'A="a\nb"\nB: secret', 3, "has no `=`"),
        (".env.production", "\nmy name=secret", 2, "a name of letters"),
        (".env", '\nA="secret\nB=2', 2, 'closing " is missing'),
        (".env", '\nA="secret\\"', 2, 'closing " is missing'),
        (".env", '\nA="secret\nB="2"', 2, 'closing " is missing'),
        (".env", "\nA='it's secret'", 2, "text follows the closing '"),
        (".env", '\nA="C:\\new\\temp"', 2, "use single quotes"),
        (".env", '\nA="\\secret\\t"', 2, "use single quotes"),
        (".env", "[section]\nA=1", 1, "no sections"),
        (".env", b"A=1\nB=secr\xe9t", 2, "save the file as UTF-8"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_a_fault_names_file_line_and_cause_but_no_value(save, name, content, line, cause):
    path = save(content, name)
    with pytest.raises(CommandFailed, match=f"^{re.escape(str(path))}, line {line}: .*{cause}") as raised:
        read_source(path)
    assert "secr" not in str(raised.value)


def test_lines_are_counted_across_chunks(save):
    members = "".join(f'"{number}": "{"x" * 200}",\n' for number in range(1000))
    with pytest.raises(CommandFailed, match="line 1002: expected a name"):
        read_source(save(f"{{\n{members}oops}}"))


@pytest.mark.parametrize(
    ("name", "content", "advice"),
    [
        ("snap.db", bytes(16) + b"\xed\xda\x0c\xed" + bytes(99), "etcdutl snapshot restore.*slkv import-etcd"),
        ("app.ini", "a=1", "name it with --format.*slkv put KEY < FILE"),
        ("download", "404: Not Found", "name it with --format"),
        ("notes", "some words", "name it with --format"),
        ("notes", "\n", "it is empty"),
        ("conf.zip", b"PK\x03\x04", "unpack it"),
        ("conf.tgz", gzip.compress(bytes(257) + b"ustar"), "unpack it"),
        ("default.slkv", b"SLKVLOG1", "a store's log"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_another_kind_of_file_gets_advice(save, name, content, advice):
    with pytest.raises(CommandFailed, match=f"{name}.*{advice}"):
        read_source(save(content, name))


def test_the_format_option_overrides_and_other_options_must_fit(save, tmp_path):
    path = save("a=1", "app.properties")
    assert read_source(path, "--format", "env") == {b"a": b"1"}
    for source, words, message in [
        (path, ["--format", "folder"], "is not a folder"),
        (tmp_path, ["--format", "json"], "can't be read with --format json"),
        (path, ["--format", "env", "--keep-objects"], "is for a JSON object"),
        (path, ["--before", "5"], "choose among the backups of a folder"),
        ("/dev/null", [], "it is a device"),
        (tmp_path / "missing", [], "missing: No such file"),
    ]:
        with pytest.raises(CommandFailed, match=message):
            read_source(source, *words)


def test_a_source_refuses_the_same_keys_as_a_replica(save):
    for key in (
        b"\0A",
        b"\0a",
        b"\0Abc",
        b"\0Abcd",
        b"\0P12",
        b"\0Slkv/x",
        b"\0A\xff\xff\xff",
        b"x" * 4096,
        b"x" * 4097,
    ):
        try:
            is_taken = bool(read_source(save(b"".join(json_object.write([(key, b"")])))))
        except CommandFailed:
            is_taken = False
        assert is_taken == is_user_key(key), key


def test_keys_of_consul_stay_or_go_below_the_prefix(save):
    def keys(names, *words):
        entries = [{"key": name, "flags": 0, "value": ""} for name in names]
        return list(read_source(save(json.dumps(entries)), *words, prefix=b"app"))

    assert keys(["app/a", "other/"]) == [b"app/a"]
    assert keys(["apple/a", "b"]) == [b"app/apple/a", b"app/b"]
    with pytest.raises(CommandFailed, match=r"'b' does not begin with 'app/', but 'app/a' does; add --from-prefix"):
        keys(["app/a", "b"])
    assert keys(["app/a", "b"], "--from-prefix", "app") == [b"app/a"]
    assert keys(["app/a", "b"], "--from-prefix", "") == [b"app/app/a", b"app/b"]
    assert keys(["old/a", "b"], "--from-prefix", "old") == [b"app/a"]


def build_backup(revision, items):
    parts = []
    header = Header(revision, "2026-03-01T14:05:00Z", len(items), accounts=AccountSummary(1, 0, False))
    writer = BackupWriter(parts.append, header)
    writer.add_page("users", [{"name": "root", "key": "app/user", "value": "hash"}])
    writer.add_page("items", items)
    writer.finish()
    return b"".join(parts)


LEASE = "00000000000000ab"
BACKUP = build_backup(
    7,
    [
        {"key": "app/a", "value": "1"},
        {"key": "app/leased", "value": "2", "lease": LEASE},
        {"key": f"app/lock-{LEASE}", "value": "", "lease": LEASE},
        {"keyBase64": base64.b64encode(b"app/\xff").decode(), "valueBase64": "/w=="},
        {"key": "apple", "value": "3"},
    ],
)


def test_a_backup_gives_the_lasting_keys_below_a_prefix(save):
    path = save(BACKUP)
    assert read_source(path, prefix=b"app") == {b"app/a": b"1", b"app/\xff": b"\xff"}
    assert list(read_source(save(gzip.decompress(BACKUP), "unpacked"))) == [b"app/a", b"app/\xff", b"apple"]
    assert list(read_source(path, "--drop-leases", prefix=b"app")) == [b"app/a", b"app/leased", b"app/\xff"]
    with open_source(parse_source(path, "--from-prefix", "app"), b"copy") as source:
        assert [key for key, _ in source.read_items()] == [b"copy/a", b"copy/\xff"]
        assert source.is_left_out(b"copy/leased")
    with pytest.raises(CommandFailed, match=r"no key begins with 'copy/' in .*add --from-prefix") as raised:
        read_source(path, prefix=b"copy")
    assert raised.value.status is ExitStatus.NOT_FOUND


def test_a_cut_backup_gives_no_key(save):
    with pytest.raises(CommandFailed, match="is cut"):
        read_source(save(BACKUP[:-30]))


def test_a_folder_of_backups_gives_the_newest_or_the_chosen_one(save, tmp_path):
    for revision in (5, 9):
        save(build_backup(revision, [{"key": "a", "value": str(revision)}]), f"{revision}.slkv.gz")
    assert read_source(tmp_path) == {b"a": b"9"}
    assert read_source(tmp_path, "--before", "9") == {b"a": b"5"}
    assert list(read_source(tmp_path, "--format", "folder")) == [b"5.slkv.gz", b"9.slkv.gz"]


def test_json_and_consul_exports_come_back_and_are_json_for_other_programs(save):
    items = build_odd_items(500, 3)
    content = b"".join(json_object.write(items.items()))
    assert len(json.loads(content)) == len(items)
    assert read_source(save(content), prefix=b"p/") == {b"p/" + name: value for name, value in items.items()}
    items = {b"p/" + key + b"x": value for key, value in items.items() if not consul.find_obstacle(key)}
    assert read_source(save(b"".join(consul.write(items.items()))), prefix=b"p/") == items


def test_an_env_export_comes_back_and_a_shell_reads_the_same(save):
    choose, pieces = random.Random(1), [*"'\"\\$`#= \t\n\r~!;&*nré\u2028", "$HOME", "$(echo x)", "C:\\", "a"]
    items = {b"V%d" % number: "".join(choose.choices(pieces, k=number % 6)).encode() for number in range(600)}
    path = save(b"".join(env.write(items.items())), ".env")
    assert read_source(path) == items
    items = {name: value for name, value in items.items() if b"\r" not in value}  # a shell has no escape for it
    script = f". {path}; printf '%s\\0' " + " ".join(f'"${name.decode()}"' for name in items)
    output = subprocess.run(["sh", "-c", script], capture_output=True, check=True, timeout=60).stdout
    assert output.split(b"\0")[:-1] == list(items.values())


def test_a_hash_after_an_escaped_quote_begins_no_comment(save):
    assert read_source(save(rb"A='color: \'#fff\''", ".env")) == {b"A": b"color: '#fff'"}


def test_backticks_in_passwords_swallow_no_variable(save):
    assert read_source(save(b"A=`x\nB=y`\nC=`z\nMQ==`", ".env")) == {b"A": b"`x", b"B": b"y`", b"C": b"z\nMQ=="}


def test_python_dotenv_reads_an_exported_value_or_a_note_names_its_key(save, capfd):
    choose, pieces = random.Random(2), [*"'\"\\$`#= \n\rn5", "${HOME}"]
    for number in range(300):
        value, remarks = "".join(choose.choices(pieces, k=number % 6)).rstrip("\n"), Remarks()
        with open_spool() as variables:
            assert env.add_variable(variables, b"A", value.encode(), "'app/A'", remarks) is None
            path = save(b"".join(env.write(variables.read_items())))
        remarks.show_remarks()
        is_misread = dotenv.dotenv_values(path) != {"A": value}
        assert ("'app/A': python-dotenv misreads" in capfd.readouterr().err) == is_misread, value


@pytest.mark.parametrize(
    ("written", "value"),
    [
        (r"'it\'s'", "it's"),
        (r"'say \'hi\'' # note", "say 'hi'"),
        ("'it\\'s\nlong \\\\'", "it's\nlong \\"),
        (r"'it'\''s'", "it's"),
        ("'it'\"'\"'s'", "it's"),
        (r"'C:\\dir\'", "C:\\\\dir\\"),
        ('`it\'s "a" # b\nc`', 'it\'s "a" # b\nc'),
        ("`pwd`/bin", "`pwd`/bin"),
    ],
)
def test_the_quotes_of_each_dialect_are_read(save, written, value):
    assert read_source(save(f"A={written}\nB='2'\n")) == {b"A": value.encode(), b"B": b"2"}


@pytest.mark.parametrize("line", [r"db.url=jdbc\:h2", "ui.color = #f00", "COLOR = #f00", r"A=\u00e9", 'a.b="x"'])
def test_a_note_names_a_line_of_a_nameless_file_that_java_would_read_differently(save, capfd, line):
    content = f'plain.name = 1\n{line}\nQUOTED="x" # note\n'
    as_env = read_source(save(content, ".env"))
    assert not capfd.readouterr().err
    assert read_source(save(content)) == as_env
    (note,) = capfd.readouterr().err.splitlines()
    assert "line 2: read as .env; if it is not, add --format properties" in note


@pytest.mark.parametrize(
    ("prefix", "words", "key"),
    [
        (b"app/a", [], b"app/a"),
        (b"copy", ["--from-prefix", "app/a"], b"copy"),
        (b"copy/", ["--from-prefix", "app/a"], b"copy/a"),
    ],
)
def test_one_key_of_a_backup_can_be_named(save, prefix, words, key):
    with open_source(parse_source(save(BACKUP), *words), prefix) as source:
        assert (list(source.read_items()), source.scope) == ([(key, b"1")], Scope(key, is_prefix=False))


def test_the_keys_below_a_name_win_over_its_own_key_with_a_note(save, capfd):
    path = save(build_backup(1, [{"key": "a", "value": "1"}, {"key": "a/b", "value": "2"}]))
    assert read_source(path, prefix=b"a") == {b"a/b": b"2"}
    assert "'a': left out, because the prefix means the keys below it" in capfd.readouterr().err
