"""Removes credentials from the texts of servers and libraries. The operator copies such texts into a status."""

import base64
import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import quote, unquote

FRAGMENT_CHARACTERS: Final = 12
"""A part of a credential of this length is hidden too, because a server may cut or wrap what it echoes."""

LIMIT_CHARACTERS: Final = 400

_ALWAYS_HIDDEN: Final = r"(?<=://)[^\s/]+(?=@)|(?<=Signature=)\w+"


class Redactor:
    """Knows the credentials of one command. Threads may share it."""

    def __init__(self) -> None:
        self._credentials: set[str] = set()

    def add(self, credential: str | None) -> None:
        """Hide a credential from now on, also in the form that it has in a URL."""
        if credential:
            self._credentials.update((credential, quote(credential, safe="", errors="replace")))

    def add_proxy_passwords(self, environ: Mapping[str, str]) -> None:
        """Hide the passwords in variables such as HTTPS_PROXY."""
        for name, url in environ.items():
            if name.lower().endswith("_proxy") and "@" in url:
                login = url.rpartition("@")[0].split("://", 1)[-1]
                password = login.split(":", 1)[-1]
                header = base64.b64encode(unquote(login).encode(errors="replace")).decode()
                # A parser of URLs ends the host at an unescaped delimiter, and quotes the text up to there.
                for form in (password, unquote(password), header, *re.split(r"[/?#@\\]", password)):
                    self.add(form)

    def redact(self, text: str) -> str:
        """Return the beginning of a text as one line, with `***` for each credential."""
        text = text[: 20 * LIMIT_CHARACTERS]
        credentials = self._credentials.copy()
        size = FRAGMENT_CHARACTERS
        spans = [
            (start, start + size)
            for start in range(len(text) - size + 1)
            if any(text[start : start + size] in each for each in credentials)
        ]
        short = [_build_pattern(each) for each in credentials if len(each) < size]
        spans += [match.span() for pattern in (_ALWAYS_HIDDEN, *short) for match in re.finditer(pattern, text)]
        characters = list(text)
        for start, end in spans:
            characters[start:end] = "\0" * (end - start)
        line = " ".join(re.sub("\0+", "***", "".join(characters)).split())
        return line if len(line) <= LIMIT_CHARACTERS else f"{line[:LIMIT_CHARACTERS]}..."


def _build_pattern(credential: str) -> str:
    """A credential of a few letters is hidden only as a word, so that other words stay readable."""
    escaped = re.escape(credential)
    return escaped if len(credential) >= FRAGMENT_CHARACTERS // 2 else rf"(?<![A-Za-z]){escaped}(?![A-Za-z])"
