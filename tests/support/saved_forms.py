"""The forms in which editors and shells save a text. Each function returns the bytes of the file."""

import codecs


def _with_comments(text):
    return f"# Société Exemple Root CA\n{text}\n# ünd mehr\n"


SAVED_FORMS = {
    "plain": lambda text: text.rstrip("\n").encode(),
    "last line break": lambda text: f"{text}\n".encode(),
    "empty last lines": lambda text: f"{text}\n\n\n".encode(),
    "CRLF": lambda text: f"{text}\n".replace("\n", "\r\n").encode(),
    "CR": lambda text: f"{text}\n".replace("\n", "\r").encode(),
    "byte order mark": lambda text: f"{text}\r\n".encode("utf-8-sig"),
    "UTF-16": lambda text: f"{text}\r\n".encode("utf-16"),
    "UTF-16, big-endian": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
}

PEM_FORMS = {
    **SAVED_FORMS,
    "comments": lambda text: _with_comments(text).encode(),
    "comments in Latin-1": lambda text: _with_comments(text).encode("latin-1"),
    "a comment that quotes a block": lambda text: f"Copy from -----BEGIN CERTIFICATE----- on:\n{text}".encode(),
    "on one line": lambda text: text.replace("\n", " ").encode(),
    "beside a disabled block": lambda text: ("".join(f"# {line}\n" for line in text.splitlines()) + text).encode(),
    "indented": lambda text: "".join(f"    {line}\n" for line in text.splitlines()).encode(),
}
