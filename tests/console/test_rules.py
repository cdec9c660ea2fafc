"""Pure functions of the page, for cases that would take long to set up with a store."""

import itertools
from collections.abc import Callable, Iterator
from typing import Any

import orjson
import pytest

from tests.console.window import Window


@pytest.fixture(scope="module")
def window(browser, shared_store) -> Iterator[Window]:
    window = Window(browser, f"{shared_store.url}/ui/")
    window.see("Log in")
    yield window
    window.tab.close()


@pytest.fixture
def call(window) -> Callable[..., Any]:
    """Calls a function that a module of the console exports."""
    return lambda module, name, *arguments: window.tab.evaluate(
        f"import('./{module}').then(module => module.{name}(...{orjson.dumps(arguments).decode()}))"
    )


def test_foreign_records_with_different_values_are_different_versions(call) -> None:
    one, other = ({"version": 0, "value": value} for value in "ab")
    assert call("writing.js", "isSameVersion", one, one)
    assert not call("writing.js", "isSameVersion", one, other)


def test_a_view_rests_at_most_ten_seconds_after_a_slow_load(call) -> None:
    assert [call("live.js", "restAfter", load_ms) for load_ms in (1, 500, 29_000)] == [150, 2000, 10_000]


def test_a_key_with_thousands_of_slashes_opens_twenty_folders(call) -> None:
    assert call("tree.js", "listFolders", "a/b/c") == ["a/", "a/b/"]
    assert len(call("tree.js", "listFolders", "/" * 4096)) == 20


def test_an_edit_of_one_line_keeps_every_line_end(window) -> None:
    def join(lines, ends) -> str:
        return "".join(line + end for line, end in zip(lines, ends, strict=True))

    cases = [
        (join("abc", ends), at, join([*"abc"[:at], "new", *"abc"[at + 1 :]], ends))
        for ends in itertools.product(("\n", "\r\n", "\r"), ("\n", "\r\n", "\r"), ("\n", "\r\n", "\r", ""))
        for at in range(3)
    ]
    saved = window.tab.evaluate(f"""import("./field.js").then(({{ fromField, toField }}) =>
        {orjson.dumps(cases).decode()}.map(([stored, at]) => {{
            const field = toField(stored, false);
            return fromField({{ ...field, text: field.text.split("\\n").with(at, "new").join("\\n") }});
        }}))""")
    assert saved == [expected for _, _, expected in cases]


def test_a_name_escapes_only_characters_that_cannot_be_seen(call) -> None:
    def escape(name: str) -> str:
        return call("bytes.js", "toEscaped", name.encode().decode("latin-1"))

    for name in ("a b/c d", "ü/日本", "👩\u200d💻 ❤\ufe0f", "می\u200cشود"):
        assert escape(name) == name
    assert escape(" a  b / c ") == r"\x20a\x20\x20b\x20/\x20c\x20"
    for hidden in "\t\u00a0\u00ad\u200b\u200d\u200e\u202e\u2800\u3000\u3164\ufe0f\ufeff":
        assert escape(f"a{hidden}b") == "a" + "".join(rf"\x{byte:02x}" for byte in hidden.encode()) + "b"


@pytest.mark.parametrize(
    ("key", "text", "hint"),
    [
        ("a", '{"a": [1, {}], "b": "\\u00e9\\\\"}\n', "JSON"),
        ("a", '{\n"a": 1,\n}', "JSON 2:7 no comma may stand before }"),
        ("a", '{"a": 1\n "b": 2}', 'JSON 2:2 expected a comma or }, but found "b"'),
        ("a", "{'a': 1}", 'JSON 1:2 a string needs straight double quotes (")'),
        ("a", '["C:\\data"]', "JSON 1:5 this escape does not exist; write a backslash as \\\\"),
        ("a", '{"a": "b\n}', "JSON 1:7 the string has no closing quote"),
        ("a", "[1, 01]", "JSON 1:5 expected a value, but found 01"),
        ("a", "{} {}", "JSON 1:4 expected the end, but found {"),
        ("a.json", "// none", "JSON 1:1 JSON has no comments"),
        pytest.param("a", "[" * 100_000, "JSON 1:100001 the text ends, but a value is missing", id="deep JSON"),
        ("a", "a: &x !Ref b\nc: *x\n---\na: 1\n", "YAML"),
        ("a", "a: 1\nb:\n  a: 2\na: 3", "YAML 4:1 the key a appears twice"),
        ("a.yml", "a: *x", "YAML 1:5 no anchor &x comes before this alias"),
        pytest.param("a.yml", "- " * 50_000, "YAML 1:201 nesting exceeded maxDepth (100)", id="deep YAML"),
        pytest.param(
            "a", "".join(f"a{n}: &a{n} [{f'*a{n - 1}, ' * 9 if n else ''}]\n" for n in range(30)), "YAML", id="aliases"
        ),
        *(("a", text, None) for text in ("on", "[section]\na=1", "[2001:db8::1]:80", "{{ name }}", "error: no: disk")),
    ],
)
def test_a_hint_names_the_language_and_the_place_and_cause_of_a_fault(window, key, text, hint) -> None:
    assert hint == window.tab.evaluate(f"""import("./syntax.js").then(async ({{ analyze, detectLanguage }}) => {{
        const [key, text] = {orjson.dumps([key, text]).decode()};
        const language = detectLanguage(key, text);
        const fault = language && (await analyze(language, text)).fault;
        return fault ? `${{language.name}} ${{fault.line}}:${{fault.column}} ${{fault.cause}}` : language?.name;
    }})""")


def test_formatted_yaml_keeps_numbers_quotes_and_order(call) -> None:
    formatted = call("yaml.js", "format", "z: {n: 12345678901234567890, f: 1.10}\na: [no, 'x']\n")
    assert formatted == "z:\n  n: 12345678901234567890\n  f: 1.10\na:\n  - no\n  - 'x'"


def test_a_time_is_local_and_has_its_day_unless_that_is_today(window, call) -> None:
    window.tab.call("Emulation.setTimezoneOverride", timezoneId="America/New_York")
    shown = window.tab.evaluate("""import("./format.js").then(({ formatMoment }) =>
        ["2026-03-08T04:59:00Z", "2026-03-08T06:59:00Z", "2026-03-08T07:00:00Z"].map((time) =>
            formatMoment(new Date(time), Date.parse("2026-03-08T20:00:00Z"))))""")
    assert shown == ["2026-03-07 23:59:00", "01:59:00", "03:00:00"]
    ages = [call("format.js", "formatAge", 1000 * seconds) for seconds in (-600, -2, 59, 7300)]
    assert ages == ["in 10 min", "just now", "59 s ago", "2 h ago"]
    assert [call("format.js", "formatDuration", each) for each in (299, 3605, 90_000)] == [
        "4 min 59 s",
        "1 h",
        "1 d 1 h",
    ]
