"""AWS's variables and files as people save them, turned into the form that boto3 reads. No error quotes a value."""

import configparser
import io
import re
from collections.abc import Mapping
from typing import Final, TypeAlias
from urllib.parse import urlsplit

from sharedlogkv.inputs.saved import to_utf8
from sharedlogkv.network.aws_domains import build_domain_pattern

Sections: TypeAlias = dict[str, dict[str, str]]

CREDENTIAL_NAMES: Final = ("aws_access_key_id", "aws_secret_access_key", "aws_session_token", "aws_security_token")
"""The names in a file. Those of the variables are the same in upper case."""

_MARGIN: Final = r"[\s\ufeff\u200b\udcff\udcfe]*"
"""White space and byte order marks. The last two characters are the mark of UTF-16, as a variable has it."""
_QUOTED: Final = re.compile(r"""(["'])((?:(?!\1).)*)\1|[\u201c\u2018]([^\u201d\u2019]*)[\u201d\u2019]""", re.DOTALL)
_COMMENT: Final = re.compile(r"""(\s*(?:"[^"]*"|'[^']*'|.*?))\s+[#;].*""")
_LINE_START: Final = re.compile(r"(?P<indent>\s*)(?:\[.*\]|(?:(?i:aws_)\w+|(?P<name>[a-z0-9_.]+))\s*[=:])")
_AMAZON_S3_HOST: Final = re.compile(rf"(.*\.)?s3[.-](.*\.)?{build_domain_pattern()}\.?")


def clean_value(text: str) -> str:
    """Return a value without the white space, the byte order mark and the quotes around it."""
    text = re.sub(rf"\A{_MARGIN}|{_MARGIN}\Z", "", text)
    quoted = _QUOTED.fullmatch(text)
    return text if quoted is None else (quoted[2] or quoted[3] or "").strip()


def clean_variables(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the variables `AWS_...` and `SLKV_S3_...` with clean values, and without the empty ones."""
    variables = {
        name: _clean_setting(name.lower(), text)
        for name, text in environ.items()
        if name.startswith(("AWS_", "SLKV_S3_")) and clean_value(text)
    }
    # A role's login goes to AWS_ENDPOINT_URL too. Other providers answer it there, but Amazon S3 does not.
    if _AMAZON_S3_HOST.fullmatch(find_host(variables.get("AWS_ENDPOINT_URL", "")) or ""):
        variables.setdefault("AWS_ENDPOINT_URL_S3", variables.pop("AWS_ENDPOINT_URL"))
    return variables


def find_host(endpoint: str) -> str | None:
    """Return the host of an endpoint; None if the URL is not valid."""
    try:
        url = urlsplit(endpoint)
        is_valid = url.scheme in ("http", "https") and url.port != 0 and not re.search(r"[\s?#]", endpoint)
    except ValueError:
        return None
    return url.hostname if is_valid else None


def parse_profiles(content: bytes) -> tuple[Sections, str | None]:
    """Return the sections of a credentials file or a config file, and its clean text; None if it is clean already."""
    text = to_utf8(content).decode(errors="replace")  # a comment may have any encoding
    if "\0" in text:
        raise ValueError("is not text; save it as UTF-8")
    text = re.sub(r"\r\n?", "\n", text).replace("\ufeff", "")
    text = _drop_stray_indents(text)
    saved = _parse_sections(text)
    sections = {
        section: {name: clean for name, value in values.items() if (clean := _clean_entry(section, name, value))}
        for section, values in saved.items()
    }
    if sections == saved and text.encode() == content and text.isascii():  # boto3 reads in the locale's encoding
        return sections, None
    parser, clean_text = configparser.RawConfigParser(), io.StringIO()
    parser.read_dict(sections)
    parser.write(clean_text)
    return sections, clean_text.getvalue()


def _drop_stray_indents(text: str) -> str:
    """Keep only the indents below a group such as `s3 =`. Any other would make its line a part of the value above."""
    lines, group_indent = [], None
    for line in text.split("\n"):
        start = _LINE_START.match(line)
        if start is None:
            lines.append(line)
            continue
        indent, may_nest = len(start["indent"]), start["name"] is not None
        if may_nest and group_indent is not None and indent > group_indent:
            lines.append(line)
        else:
            lines.append(line.lstrip())
            group_indent = indent if may_nest and not line[start.end() :].strip() else None
    return "\n".join(lines)


def _parse_sections(text: str) -> Sections:
    parser = configparser.RawConfigParser()
    try:
        parser.read_string(text)
    except configparser.MissingSectionHeaderError as error:
        raise ValueError(f"needs a line such as [default] before line {error.lineno}") from None
    except configparser.ParsingError as error:
        raise ValueError(f"has neither [PROFILE] nor NAME = VALUE in line {error.errors[0][0]}") from None
    except (configparser.DuplicateSectionError, configparser.DuplicateOptionError) as error:
        raise ValueError(f"repeats a profile or a setting in line {error.lineno}; remove one of the two") from None
    return {section: dict(parser[section]) for section in parser.sections()}


def _clean_entry(section: str, name: str, value: str) -> str:
    if name == "credential_process":  # a command line, in which quotes have a meaning
        return value
    if not value.startswith("\n") or name in CREDENTIAL_NAMES:
        return _clean_setting(name, _drop_comment(value))
    nested = [line.partition("=") for line in value.splitlines() if line]
    if not all(has_value for _, has_value, _ in nested):
        raise ValueError(f"has an indented line in [{section}] that is not NAME = VALUE")
    pairs = [(inner.strip(), _clean_setting(inner, _drop_comment(text))) for inner, _, text in nested]
    return "".join(f"\n{inner} = {text}" for inner, text in pairs if text)


def _drop_comment(value: str) -> str:
    commented = _COMMENT.fullmatch(value)
    return value if commented is None else commented[1]


def _clean_setting(name: str, text: str) -> str:
    value = clean_value(text)
    if not value or not re.fullmatch(r"(aws_)?endpoint_url(_\w+)?", name.strip()):
        return value
    # boto3 sends no user and no password of a URL, but its messages would show them.
    scheme, has_scheme, rest = value.partition("://")
    return f"{scheme.lower()}://{rest.rpartition('@')[2]}" if has_scheme else f"https://{value.rpartition('@')[2]}"
