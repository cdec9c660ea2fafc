"""Keys and values stay text, and keep their bytes."""

from urllib.parse import quote

from tests.console.window import WAIT_SECONDS
from tests.support.waiting import wait_until

HTML = """<img src=x onerror="window.ran=1"><script>window.ran=1<b>bold &amp;"""  # without a slash, it is one row


def test_a_key_and_a_value_full_of_html_are_shown_as_text(store, log_in) -> None:
    value = f"</textarea></script>{HTML}"
    store.put(HTML, "<i>old</i>")
    window = log_in(key=quote(HTML))
    window.see("Live")
    store.put(HTML, value)
    window.expect("#tree .name, main h1, .changes li:first-child .name", HTML, HTML, HTML)
    window.expect("#value", value)
    window.expect(".history li:first-child .line", "-<i>old</i>", f"+{value}")
    window.click("button", "Delete")
    window.expect("dialog .mono", HTML)
    assert window.read("body :is(script, b, i, img:not([src='logo.svg']))") == []
    assert window.tab.evaluate("window.ran") is None

    # The policy would also stop a mistake in the console. The browser logs this, so every test would notice it.
    assert window.list_errors() == []
    outcome = window.tab.evaluate("try { document.body.innerHTML = '<b>' } catch (error) { error.name }")
    assert outcome == "TypeError"
    assert window.list_errors()
    window.tab.events.clear()


def test_bytes_that_are_not_text_are_escaped_and_survive_an_edit(store, log_in) -> None:
    key = b"\xfe\xc3\xa9\\\n\xe2\x80\xae"
    store.put(key, b"\xef\xbb\xbfa\r\n\\\x00\xff")
    window = log_in()
    window.expect("#tree .name", r"\xfeé\\\x0a\xe2\x80\xae")
    window.click(".row")
    shown = "\\xef\\xbb\\xbfa\\x0d\n\\\\\\x00\\xff"
    window.expect("#value", shown)
    window.fill("#value", shown + r"ü\x80")
    window.click("button", "Save")
    window.see("Saved as version")
    assert store.get(key) == b"\xef\xbb\xbfa\r\n\\\x00\xff\xc3\xbc\x80"

    failures = window.tab.evaluate(r"""import("./bytes.js").then((module) => {
        const { fromEscaped, fromText, percentDecode, percentEncode, toEscaped, toPlainText } = module;
        const parts = [..."\\x41%\r\n\0\x7f\x80\x9f\xa0\xbb\xbf\xc0\xc2\xe0\xed\xef\xf0\xf4\xff"];
        const extend = (all) => all.flatMap((bytes) => parts.map((part) => bytes + part));
        const samples = [...extend(parts), "\\x41", "%41", "\xed\xa0\x80", "\xf4\x90\x80\x80", fromText("\u{1f600}")];
        return samples.filter((bytes) => fromEscaped(toEscaped(bytes)) !== bytes
            || percentDecode(percentEncode(bytes)) !== bytes
            || (toPlainText(bytes) !== null && fromText(toPlainText(bytes)) !== bytes));
    })""")
    assert failures == []


ALL = (0, 10**6)
WINDOWS_PATH = r'{"path": "C:\\data\\x64"}'
EDITS = (
    # the stored value, the selected part of the field, the pasted text, the saved value
    ('{\r\n  "path": "old"\r\n}\r\n', ALL, WINDOWS_PATH, WINDOWS_PATH),
    ("a\r\nb\r\n", (4, 4), "share=\\\\server\\x64\n", "a\r\nb\r\nshare=\\\\server\\x64\r\n"),
    ("\ufeffa\r\nb\u00a0\nc\r\u200bd \t", (0, 0), "first\n", "\ufefffirst\r\na\r\nb\u00a0\nc\r\u200bd \t"),
    ("a\nb\nc\n", ALL, "a\r\nB\r\nc\r\n", "a\nB\nc\n"),  # edited in another program on Windows
    ("old\n", ALL, "\ufeffx\r\ny\nz\r", "\ufeffx\r\ny\nz\r"),
    (b"caf\xe9\n", (0, 0), "\\\\server\\x64\r\n", b"\\\\server\\x64\r\ncaf\xe9\n"),
    (b"\xff", ALL, WINDOWS_PATH, WINDOWS_PATH),
)


def encode(value: str | bytes) -> bytes:
    return value.encode() if isinstance(value, str) else value


def save(window, store, key: str) -> bytes:
    """Press Ctrl+S, and return the value that the store then has."""
    window.see("Not saved yet")
    window.press("s", control=True)
    window.see("Saved as version")
    return store.get(key)


def test_pasted_text_and_all_other_lines_keep_their_bytes(store, log_in) -> None:
    for number, (stored, *_) in enumerate(EDITS):
        store.put(str(number), stored)
    window = log_in()
    window.see("Live")
    for number, (_, selection, pasted, saved) in enumerate(EDITS):
        window.open_key(str(number))
        window.select(*selection)
        window.paste(pasted)
        assert save(window, store, str(number)) == encode(saved)

    # Neither an undone paste nor the switch for escapes changes a byte. Only the controls for line ends and mark do.
    window.open_key("4")
    window.select(*ALL)
    window.paste("other")
    window.see("Not saved yet")
    window.press("z", control=True)
    window.expect("#value, .editor footer span", "x\ny\nz\n", "")
    window.select(2, 3)
    window.paste("\\")
    window.click("label", "Escape bytes")
    window.expect("#value", "\\xef\\xbb\\xbfx\\x0d\n\\\\\nz\\x0d")
    window.click("label", "Escape bytes")
    assert save(window, store, "4") == "\ufeffx\r\n\\\nz\r".encode()
    window.click("[aria-label='Copy the value']")
    wait_until(
        lambda: window.tab.evaluate("navigator.clipboard.readText()") == "\ufeffx\r\n\\\nz\r",
        what="the value on the clipboard",
        timeout_seconds=WAIT_SECONDS,
    )
    window.click("label", "Byte order mark")
    window.click("#line-ends")
    window.press("ArrowDown")
    assert save(window, store, "4") == b"x\n\\\nz\n"


def test_the_browser_corrects_nothing_and_its_undo_brings_back_all_bytes(store, log_in) -> None:
    values = {"text": "\ufeffa\r\nb\nc\r\n".encode(), "binary": b"\xff\\"}
    window = log_in()
    window.see("Live")
    for key, value in values.items():
        store.put(key, value)
        window.open_key(key)
        window.select(1000, 1000)
        window.paste("!")
        window.select(*ALL)
        window.paste("x\ny\n")
        window.expect("#value", "x\ny\n")
        window.press("z", control=True)
        assert save(window, store, key) == value + b"!"

    window.click("[aria-label='New key']")
    window.click("#new-key")
    fields = "[...document.querySelectorAll('#value, #search, #new-key')]"
    assert window.tab.evaluate(f"{fields}.map(each => each.autocorrect || each.spellcheck)") == [False] * 3


def test_hidden_characters_are_marked_and_a_new_name_keeps_them_after_a_warning(store, log_in) -> None:
    store.transact({"put": "host", "value": ""}, {"put": "host ", "value": "on"})
    window = log_in(key="host%20")
    window.see("Live")
    store.put("host ", " o\u200bn\t \n")
    window.expect("#tree .name, main h1, .changes li:first-child .name", "host", r"host\x20", r"host\x20", r"host\x20")
    window.expect(".code :is(.spaces, .framed, .tab)", " ", "\u200b", "\t", " ")
    window.expect(
        ".hidden-text", "Line 1 has a zero-width space.", "It begins with a space.", "It ends with a line break."
    )
    window.expect(".history li:first-child .added .sign-of", "ZWSP", "LF")

    window.click("[aria-label='New key']")
    window.click("#new-key")
    window.paste(" a\\x41\u00a0\n")
    window.see("The name has hidden characters: space, no-break space, line break")
    window.click("button", "Continue with this name")
    window.expect("main h1", r"\x20a\\x41\xc2\xa0\x0a")
    window.click("button", "Create")
    window.see("Saved as version")
    assert store.get(" a\\x41\u00a0\n") == b""


def test_a_formatted_view_changes_nothing_and_broken_syntax_can_be_saved(store, log_in) -> None:
    store.put("limits", compact := '{"id":12345678901234567890,"2":1.10,"2":[]}')
    store.put("app.yaml", "a: {b: 1}\n")
    window = log_in(key="limits")
    window.expect(".syntax", 'JSON: Line 1, column 37: the member "2" appears twice.')
    window.click("button", "Formatted")
    window.expect(".formatted .lines > *", "{", '  "id": 12345678901234567890,', '  "2": 1.10,', '  "2": []', "}")
    window.click("button", "Text")
    window.expect("#value, .editor footer span", compact, "")

    window.open_key("app.yaml")
    window.expect(".syntax", "Valid YAML")
    window.fill("#value", broken := "a: 1\n\tb: 2\n")
    window.expect(".syntax", "Not valid YAML. Line 2, column 1: tab characters must not be used in indentation.")
    assert save(window, store, "app.yaml") == broken.encode()

    # A text field with so many lines would block the page.
    store.put("lines", "\n" * 200_000)
    window.open_key("lines")
    window.see("This view ends after 2,000 lines.")
    window.expect("#value", "")
