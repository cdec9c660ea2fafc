"""Keys and values stay text, and keep their bytes."""

from urllib.parse import quote

HTML = """<img src=x onerror="window.ran=1"><script>window.ran=1<b>bold &amp;"""  # without a slash, it is one row


def test_a_key_and_a_value_full_of_html_are_shown_as_text(store, log_in) -> None:
    value = f"</textarea></script>{HTML}"
    store.put(HTML, "<i>old</i>")
    window = log_in(key=quote(HTML))
    window.see("Live")
    store.put(HTML, value)
    window.expect("#tree .name, main h1, .changes .name", HTML, HTML, HTML)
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
