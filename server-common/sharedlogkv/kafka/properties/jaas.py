"""Splits the value of `sasl.jaas.config` as Kafka's class `JaasConfig` does, with Java's `StreamTokenizer`."""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from sharedlogkv.kafka.properties.settings import BadSetting, Setting

_TOKEN: Final = re.compile(
    r"""\s+ | /\*.*?(?:\*/|\Z) | /[^\n\r]*
    | (?P<quote>["'])(?P<quoted>(?:\\.|(?!(?P=quote))[^\\\n\r])*)(?P=quote)
    | (?P<sign>[=;])
    | (?P<word>[^\s=;/"']+)
    | (?P<open>.)""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE: Final = re.compile(r"\\([0-3][0-7]{0,2}|[4-7][0-7]?|.)", re.DOTALL)
_CONTROLS: Final = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))
_FLAGS: Final = ("required", "requisite", "sufficient", "optional")
_MOST_OPTIONS: Final = 100

_FORM: Final = 'must have the form: CLASS required name="value" name="value";'


class LoginModule(NamedTuple):
    """The class of a login module, and its options."""

    class_name: str
    options: list[Setting]


def parse_login_module(setting: Setting) -> LoginModule:
    """Return the login module of `sasl.jaas.config`, or raise `BadSetting`."""
    tokens = list(_split(setting))
    shape, texts = "".join(kind for kind, _ in tokens), [text for _, text in tokens]
    if re.fullmatch(r"tt(t=t)*", shape):
        raise BadSetting(setting, "must end with a semicolon; if it goes on in the next line, add a backslash")
    if re.fullmatch(r"(tt(t=t)*;){2,}", shape):
        raise BadSetting(setting, "has several login modules; keep one")
    if not re.fullmatch(r"tt(t=t)*;", shape) or texts[1].lower() not in _FLAGS:
        raise BadSetting(setting, _FORM)
    names, values = texts[2:-1:3], texts[4::3]
    if not all(re.fullmatch(r"[\w.$-]{1,200}", name) for name in (texts[0], *names)) or "\0" in "".join(values):
        raise BadSetting(setting, _FORM)
    if len(names) > _MOST_OPTIONS:
        raise BadSetting(setting, f"has more than {_MOST_OPTIONS} options")
    options = [Setting(name, value, setting.line, is_option=True) for name, value in zip(names, values, strict=True)]
    return LoginModule(texts[0], options)


def _split(setting: Setting) -> Iterator[tuple[str, str]]:
    """Yield the kind and the text of each token. The kinds are `=`, `;`, and `t` for a word or a quoted text."""
    for match in _TOKEN.finditer(setting.value):
        if match["open"]:
            raise BadSetting(setting, "has a quotation mark that is not closed")
        if match["word"] and match["word"][0] in "\u201c\u201d\u201e\u2018\u2019":
            raise BadSetting(setting, 'has typographic quotation marks; replace them with "')
        if match["sign"]:
            yield match["sign"], ""
        elif match["word"]:
            yield "t", match["word"]
        elif match["quote"]:
            yield "t", _ESCAPE.sub(_decode_escape, match["quoted"])


def _decode_escape(match: re.Match[str]) -> str:
    return chr(int(match[1], 8)) if match[1][0] in "01234567" else _CONTROLS.get(match[1], match[1])
