"""YAML, TOML, Java properties, ConfigMaps and Secrets as the source of an import."""

import json
import re

import pytest
import yaml

from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.transfer.formats import yaml_file
from sharedlogkv.cli.transfer.source import open_source
from tests.support.saved_forms import SAVED_FORMS
from tests.support.transfer import parse_source, read_source

YAML = """# Größe
base: &base {host: a, port: 010}
other: &other {host: b, tls: no}
db:
  port: 1.10
  <<: [*base, *other]
on: 2026-03-01
"<<": !!str 12:30
empty:
nothing: {}
raw: !!binary |
  w6k=
text: |
  one
  \ttwo
list: [no, 010, 1.10, 80, 0.5, true, "1", !!str 2, é, *base]
---
"""
YAML_KEYS = {
    "base/host": "a",
    "base/port": "010",
    "other/host": "b",
    "other/tls": "no",
    "db/host": "a",
    "db/port": "1.10",
    "db/tls": "no",
    "on": "2026-03-01",
    "<<": "12:30",
    "empty": "",
    "nothing": "{}",
    "raw": "é",
    "text": "one\n\ttwo\n",
    "list": '["no", "010", 1.10, 80, 0.5, true, "1", "2", "é", {"host": "a", "port": "010"}]',
}
TOML = '''# Größe
[db]
\tpool.size\t= 1_000
"a.b" = 1.10
tls = true
since = 2026-03-01T14:05:00Z
text = """
one
two"""
[[users]]
limits = [+1_0.50, inf, 2026-03-01]
'''
TOML_KEYS = {
    "db/pool/size": "1000",
    "db/a.b": "1.10",
    "db/tls": "true",
    "db/since": "2026-03-01T14:05:00Z",
    "db/text": "one\ntwo",
    "users": '[{"limits": [10.50, "inf", "2026-03-01"]}]',
}
PROPERTIES = "! note\ndb.url=jdbc\\:h2\n#---\n\tcolor\t= #f00\na\\ b: Größe \\u20ac\nlist=a,\\\n   b\n"
PROPERTIES_KEYS = {"db.url": "jdbc:h2", "color": "#f00", "a b": "Größe €", "list": "a,b"}

HEAD = {"apiVersion": "v1", "metadata": {"name": "shop", "labels": {"a": "b"}}}
CONFIG_MAP = HEAD | {"kind": "ConfigMap", "data": {"PORT": "010", "a.yml": "a: 1\n"}, "binaryData": {"raw": "w6k="}}
CONFIG_MAP_KEYS = {"PORT": "010", "a.yml": "a: 1\n", "raw": "é"}
SECRET = HEAD | {"kind": "Secret", "type": "Opaque", "data": {"A": "MQ==", "B": "Mg=="}, "stringData": {"B": "3"}}
SECRET_KEYS = {"A": "1", "B": "3"}
SECRET_START = "apiVersion: v1\nkind: Secret\nmetadata: {}\n"
EXPLOSION = "a0: &a0 {x: y}\n" + "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n},' * 10}]\n" for n in range(30))


def build_list(*items, kind="List"):
    return {"apiVersion": "v1", "items": list(items), "kind": kind}


@pytest.fixture
def read(tmp_path):
    def read_keys(name, content, *words):
        (tmp_path / name).write_bytes(content.encode() if isinstance(content, str) else content)
        return {key.decode(): value.decode() for key, value in read_source(tmp_path / name, *words).items()}

    return read_keys


@pytest.mark.parametrize(
    ("name", "content", "keys"),
    [("a.yml", YAML, YAML_KEYS), ("a.toml", TOML, TOML_KEYS), ("a.properties", PROPERTIES, PROPERTIES_KEYS)],
    ids=["yaml", "toml", "properties"],
)
def test_a_file_is_read_with_or_without_its_name_however_it_was_saved(read, capfd, name, content, keys):
    for form_name, form in SAVED_FORMS.items():
        assert read(name, form(content)) == read("piped", form(content)) == keys, form_name
    assert not capfd.readouterr().err


def test_yaml_is_read_without_libyaml_too(read, monkeypatch):
    monkeypatch.setattr(yaml_file, "_LOADER", yaml.BaseLoader)
    assert read("a.yml", YAML) == YAML_KEYS


@pytest.mark.parametrize(("name", "content"), [("a.yaml", "{a: {b: 1}}"), ("a.toml", "a.b = 1")])
def test_nested_names_take_the_same_options_as_in_json(read, name, content):
    assert read(name, content, "--keep-objects") == {"a": '{"b": 1}'}
    assert read(name, content, "--from-prefix", "a") == read(name, content, "--from-prefix", "a/b") == {"b": "1"}


@pytest.mark.parametrize(
    ("name", "content", "value", "note"),
    [
        ("a.yml", "# é\na: #f00", "", "line 2: the value is empty, because `#` begins a comment"),
        ("a.yml", "a: ~", "~", "line 1: null is imported as the text '~'"),
        ("a.yml", "a: null", "null", "line 1: null is imported as the text 'null'"),
        ("piped", r"a: jdbc\:h2", r"jdbc\:h2", "line 1: the backslash stays"),
        ("a.properties", "a=1\\\n1\na=2", "2", "line 3: the name is repeated"),
        ("a.properties", "a=Größe".encode("latin-1"), "Größe", "read as Latin-1"),
        ("a.properties", 'a="b"', '"b"', "line 1: the quotes are part of the value"),
        ("a.properties", "a b", "b", "line 1: the line has no `=`"),
        ("a.properties", r"a=C:\data", "C:data", "line 1: each backslash of the path"),
    ],
)
def test_a_note_names_a_value_that_may_surprise(read, capfd, name, content, value, note):
    assert read(name, content) == {"a": value}
    assert note in capfd.readouterr().err


@pytest.mark.parametrize(
    ("name", "content", "line", "cause"),
    [
        ("a.yml", "a:\n\tb: hush", 2, "no tabs"),
        ("a.yml", "a:\n  b: 1\n\tc: hush", 3, "no tabs"),
        ("a.yml", "a: |\n\thush", 2, "no tabs"),
        ("a.yml", '{a: 1,\n\tb: "\\q"}', 2, "unknown escape"),
        ("a.yml", "a:\n\u00a0\u00a0b: hush", 2, "no-break space"),
        ("a.yml", "a:\n  b: 1\na:\n  c: 2", 3, "'a' is also in .*line 1"),
        ("a.yml", "a:\n- b: 1\n  b: 2", 3, "'b' is also in .*line 2"),
        ("a.yml", "a: {b: 1}\na/b: hush", 2, "'a/b' has another value in .*line 1"),
        ("a.yml", "a: 1\nb: hush: 2", 2, "not valid YAML"),
        ("a.yml", "a: 'hush\nb: 2", 2, "quoted scalar from line 1"),
        ("a.yml", "a: é\nb: \x1bhush", 2, "control character"),
        ("a.yml", b"a: 1\nb: hush\xe9", 2, "save the file as UTF-8"),
        ("a.yml", "a: 1\nb: !hush x", 2, "knows this tag"),
        ("a.yml", "a: !!python/name:os.getcwd ''", 1, "knows this tag"),
        ("a.yml", "a: [!!binary /w==]", 1, "binary data"),
        ("a.yml", "a: *hush", 1, "no anchor"),
        ("a.yml", "x: &a 1\na: &a\n  b: *a", 3, "contains itself"),
        ("a.yml", "a:\n  <<: hush", 2, "takes a mapping"),
        ("a.yml", EXPLOSION, 6, "aliases expand to more than 200,000"),
        ("a.yml", f"a: &a {'x' * 20_000}\nb: [{'*a,' * 1000}]", 2, "aliases expand .* 16 MiB"),
        ("a.yml", "a: " + "[" * 200_000, 1, "nested more than 100"),
        ("a.yml", f"a: &a {'[' * 90}{']' * 90}\nb: {'[' * 90}*a{']' * 90}", 1, "nested more than 100"),
        ("a.yml", "a: {{ .Values.a }}", 1, "template"),
        ("a.yml", "a: @project.version@", 1, "template"),
        ("a.yml", "a: 1\n<<<<<<< HEAD\nb: 1", 2, "conflict of git"),
        ("a.yml", "\n- hush", 2, "expected names with values"),
        ("a.yml", SECRET_START + "data:\n  A: hush!", 5, "base64"),
        ("a.yml", SECRET_START + "stringData:\n  A: {b: hush}", 5, "'A' must be a text"),
        ("a.yml", SECRET_START + "data: hush", 4, "must have names with values"),
        ("a.yml", SECRET_START + "data:\nA: hush", 5, "no field 'A'"),
        ("a.json", json.dumps(CONFIG_MAP | {"binaryData": {"PORT": ""}}), 1, "'PORT' is also in"),
        ("a.toml", "a = 1\na = 'hush'", 2, "has a value already"),
        ("a.yml", "a:\n  b:\u00a0hush", 2, "no-break space"),
        ("a.yml", "a:\n  b:\u00a01\n  c: 2", 2, "no-break space"),
        ("a.toml", "a =\u00a01", 1, "no-break space"),
        *((name, "```\n", 1, "Markdown") for name in ("a.yml", "a.toml", "a.properties", ".env")),
        ("a.toml", "[a]\n[a]\nb = 1", 2, "twice"),
        ("a.toml", "\na = hush\n", 2, "invalid value"),
        ("a.properties", "a=1\nb=C:\\users\\hush", 2, "four hexadecimal digits"),
        ("a.properties", "a=\\ud83d", 1, "half of a surrogate pair"),
        ("a.properties", "a=1\n<<<<<<< HEAD", 2, "conflict of git"),
        ("a.properties", "a=1".encode("utf-16-le"), 1, "UTF-16 without a byte order mark"),
    ],
    ids=lambda value: ascii(value)[:20],
)
def test_a_fault_names_file_line_and_cause_but_no_value(read, name, content, line, cause):
    with pytest.raises(CommandFailed, match=f"{re.escape(name)}, line {line}: .*{cause}") as raised:
        read(name, content)
    assert "hush" not in str(raised.value)


@pytest.mark.parametrize("content", ["a = " + "[" * 5000, "a." * 200 + "a = 1"], ids=["lists", "tables"])
def test_deeply_nested_toml_is_refused(read, content):
    with pytest.raises(CommandFailed, match=r"a\.toml: the values are nested"):
        read("a.toml", content)


def test_a_fault_after_a_guess_names_the_option(read, capfd):
    with pytest.raises(CommandFailed, match="line 2"):
        read("piped", "a = 1\nb: 2")
    assert "was read as env; for another format, add --format" in capfd.readouterr().err
    assert read("piped", "a = 1\nb: 2", "--format", "properties") == {"a": "1", "b": "2"}


def test_a_table_tells_piped_toml_from_a_dotenv_file(read):
    assert read("piped", "a = 1\r\n[b]\r\nc = 2") == {"a": "1", "b/c": "2"}
    assert read("piped", 'a="\n[b]\nc = 2"') == {"a": "\n[b]\nc = 2"}


@pytest.mark.parametrize("content", ["404: Not Found", "Error: forbidden", "fatal: bad object\nhint: fetch", "[1]"])
def test_the_output_of_a_failed_program_is_not_taken_for_settings(read, content):
    with pytest.raises(CommandFailed, match="format is not known"):
        read("piped", content)


def test_a_single_chosen_key_must_have_one_value(read):
    with pytest.raises(CommandFailed, match="line 2: 'a/b' has another value"):
        read("a.yml", "a: {b: 1}\na/b: 2", "--from-prefix", "a/b")


def test_json_with_an_api_version_keeps_its_arrays_as_written(read):
    array = '[{"//": "one", "//": "two"}]'
    assert read("a.json", f'{{"apiVersion": "v1", "a": {array}}}') == {"apiVersion": "v1", "a": array}


def test_a_config_map_is_recognised_when_its_kind_follows_much_data(read):
    large = HEAD | {"kind": "ConfigMap", "data": {"a": "x" * 100_000}}
    for document in (large, build_list(large)):
        assert read("piped", json.dumps(document, sort_keys=True, indent=4)) == large["data"]


@pytest.mark.parametrize(("name", "separator"), [("a.yml", "---"), ("a.properties", "#---")])
def test_the_user_chooses_among_profiles(read, name, separator):
    content = f"\n{separator}\n".join(["a: 1\nb: 1", "spring.profiles: dev\nc: 2", "b: 3"])
    with pytest.raises(CommandFailed, match=r"line 4: the second of 3 documents begins here; choose with --documents"):
        read(name, content)
    assert read(name, content, "--documents", "1,3") == {"a": "1", "b": "3"}
    assert read(name, content, "--documents", "3") == {"b": "3"}
    with pytest.raises(CommandFailed, match="only 3 documents"):
        read(name, content, "--documents", "4")


@pytest.mark.parametrize(
    ("documents", "keys"),
    [
        (["db: {host: a, port: 1}", "db: {port: 2}"], {"db/host": "a", "db/port": "2"}),
        (["a.b.c: 1", "a: {b.c: 2}"], {"a/b.c": "2"}),
        (["a: {b: {c: 1}, d: 1}", "a.b.c: 2"], {"a/d": "1", "a.b.c": "2"}),
        (["a: {b: [1, 2]}", "a.b[0]: 3"], {"a.b[0]": "3"}),
        (["a[0].b: 1\na[1].b: 2\nab[0]: 3", "a[0].c: 4"], {"ab[0]": "3", "a[0].c": "4"}),
        (["a[0]: 1\na[1]: 2", "a:"], {"a": ""}),
        (["codes[404]: a\ncodes[500]: b", "codes[500]: c"], {"codes[404]": "a", "codes[500]": "c"}),
        (["level.org: a\nlevel.com.shop: b", "level.org.x: c\nlevel.com: d"], None),
        (["max-size: 1\nA: 1\nb_c: 1", "maxSize: 2\na: 2\nb.c: 2"], None),
        (["db: {host: a}", "db: off"], {"db": "off"}),
        (["db: {host: a}", "db:"], {"db/host": "a"}),
        (["db: {host: a}", "db: off", "db: {port: 1}"], {"db/port": "1"}),
        (["a: {}\nb: {c: 1}\nd: {}", "a: {c: 2}\nb: {}"], {"a/c": "2", "b/c": "1", "d": "{}"}),
        (["spring: {max-size: 1}", "spring.maxSize: 2"], {"spring.maxSize": "2"}),
        (["spring: {org: a}", "spring: {org: {shop: b}}"], {"spring/org": "a", "spring/org/shop": "b"}),
    ],
)
def test_a_later_document_replaces_whole_settings_and_no_others(read, documents, keys):
    numbers = ",".join(str(number + 1) for number in range(len(documents)))
    all_keys = read("a.yml", "\n".join(documents)) if keys is None else None
    assert read("a.yml", "\n---\n".join(documents), "--documents", numbers) == (keys or all_keys)


def test_a_profile_replaces_a_list_of_properties_in_the_chosen_order(read):
    content = "hosts[0]=dev1\nhosts[1]=dev2\n#---\nspring.profiles=prod\nhosts[0]=prod1\n"
    assert read("a.properties", content, "--documents", "1,2") == {"spring.profiles": "prod", "hosts[0]": "prod1"}
    assert read("a.properties", content, "--documents", "2,1")["hosts[1]"] == "dev2"


def test_a_kept_object_is_one_setting(read):
    assert read("a.yml", "a: {b: 1}\n---\na: {c: 2}", "--documents", "1,2", "--keep-objects") == {"a": '{"c": 2}'}


@pytest.mark.parametrize(
    ("name", "content", "notes"),
    [
        ("application-prod.yaml", "a: [b]\nc: [d]", 1),
        ("piped", "a: [b]\nspring: {main: x}", 1),
        ("application.yml", "a: '[b]'", 0),
        ("values.yml", "a: [b]", 0),
    ],
)
def test_a_list_for_spring_gets_one_note_with_the_way_that_works(read, capfd, name, content, notes):
    read(name, content)
    assert len(re.findall(r"line 1: Spring misreads a list .* --dir config", capfd.readouterr().err)) == notes


def test_a_scalar_in_json_has_the_type_on_which_both_versions_of_yaml_agree(read, capfd):
    typed = {"False": "false", "TRUE": "true", "~": "null", "Null": "null", "": "null", "+12": "12", "007": '"007"'}
    typed |= {
        "0": "0",
        "0x1F": "31",
        "0.10": "0.10",
        "-.5": "-0.5",
        "+01.": "1.0",
        "1.5e+3": "1.5e+3",
        "!!int '3'": "3",
    }
    texts = ("no", "on", "tRue", "010", "08", "0o7", "1_000", "1e3", "1.5e3", "12:30", "1.2.3", ".", ".inf", "-0x1")
    for written, expected in (typed | {text: f'"{text}"' for text in texts} | {"'False'": '"False"'}).items():
        assert read("a.yml", f"a:\n- b: {written}") == {"a": f'[{{"b": {expected}}}]'}
    assert not capfd.readouterr().err
    assert read("a.yml", "a: &a False\nb: 0x1F\nc: [*a]") == {"a": "False", "b": "0x1F", "c": "[false]"}


@pytest.mark.parametrize("dump", [json.dumps, yaml.safe_dump])
@pytest.mark.parametrize(
    ("document", "keys", "is_secret"),
    [
        (CONFIG_MAP, CONFIG_MAP_KEYS, False),
        (SECRET, SECRET_KEYS, True),
        (build_list(CONFIG_MAP, SECRET, HEAD | {"kind": "Service"}), CONFIG_MAP_KEYS | SECRET_KEYS, True),
        (build_list({"data": {"A": "MQ=="}}, kind="SecretList"), {"A": "1"}, True),
        (build_list(), {}, False),
        (HEAD | {"kind": "ConfigMap", "data": None}, {}, False),
        ({"apiVersion": "v1", "kind": "Secret"}, {"apiVersion": "v1", "kind": "Secret"}, False),
    ],
)
def test_config_maps_and_secrets_give_their_data(read, tmp_path, dump, document, keys, is_secret):
    assert read("piped", dump(document)) == read("piped", SAVED_FORMS["UTF-16"](dump(document))) == keys
    with open_source(parse_source(tmp_path / "piped"), b"") as source:
        assert source.is_secret == is_secret


def test_two_objects_with_one_name_need_a_choice(read):
    content = yaml.safe_dump_all([SECRET, SECRET | {"stringData": {"B": "4"}}])
    with pytest.raises(CommandFailed, match=r"line \d+: 'B' has another value in .*--documents 1,2"):
        read("a.yaml", content)
    assert read("a.yaml", content, "--documents", "1,2") == {"A": "1", "B": "4"}


def test_options_still_reach_the_fields_of_an_object(read, capfd):
    assert read("a.json", json.dumps(CONFIG_MAP), "--from-prefix", "data") == CONFIG_MAP["data"]
    assert read("a.json", json.dumps(CONFIG_MAP), "--from-prefix", "metadata/labels") == {"a": "b"}
    assert read("a.json", json.dumps(CONFIG_MAP), "--format", "json")["data/PORT"] == "010"
    assert capfd.readouterr().err.count("all fields of the ConfigMap become keys") == 1
    assert read("a.json", json.dumps(SECRET), "--from-prefix", "data/") == SECRET["data"]
    assert "the Secret stays in base64" in capfd.readouterr().err


def test_a_misspelt_kind_gets_a_note(read, capfd):
    assert read("a.yaml", yaml.safe_dump(SECRET | {"kind": "secret"}))["data/A"] == "MQ=="
    assert "line 1: only `apiVersion: v1` with `kind: ConfigMap` or `Secret`" in capfd.readouterr().err
