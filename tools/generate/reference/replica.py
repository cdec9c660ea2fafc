"""The page of the replica, from its settings, its metrics, and the docstrings of its ports and enums."""

from collections.abc import Iterator
from typing import Final

from sharedlogkv_replica.aio.tls_server import HandshakeFailure
from sharedlogkv_replica.config import SETTINGS
from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.errors import DenialReason, PeerFault
from sharedlogkv_replica.metrics import DECLARATIONS
from tools.generate.markdown import format_page, format_table, format_terms, format_text, name_series
from tools.generate.reference.docstrings import describe_members, read_section

_ACCESS_POLICY: Final = "sharedlogkv_replica.core.access.access_policy"


def render() -> str:
    """Return the page."""
    return format_page(
        "# The replica",
        "`sharedlogkv-replica` runs a replica, also without the operator (docs/standalone.md). It builds "
        "a *map* of all keys from its *log*, and serves the HTTP API on its *data port* (`--http-port`).",
        "## Settings",
        "An option overrides its variable, and values may have units (docs/limits.md#durations-sizes-and-addresses). "
        "Files of TLS, access and credentials may change while the replica runs; if a new TLS or access file is "
        "broken, the replica logs `reload failed` and keeps the last good one.",
        format_table(("option", "variable", "default", "meaning"), _list_settings()),
        "## Admin port",
        "Each `POST` needs the action `admin` (docs/access.md#actions).",
        format_terms(("request", "meaning"), read_section("sharedlogkv_replica.http_api.admin", "Endpoints")),
        "## Status",
        format_terms(("field of `/status`", "meaning"), read_section("sharedlogkv.api.status", "Fields")),
        "`/readyz` and `/status` give one of these reasons. With an access file, only `/status` also has the message.",
        format_terms(("reason", "meaning"), describe_members(Reason)),
        "## Access",
        "`--access-file` names a JSON file such as [this example](../../examples/replica-access.json). An unknown "
        "member is ignored with a warning.",
        _format_members(("_AccessFile", ""), ("_User", "users[]."), ("_Limits", "limits.")),
        "### Quotas",
        _format_members(("_Quota", "quotas[].")),
        "### Audit log",
        'The audit log is the lines with `"logger": "audit"` on standard output, at any `--log-level`. It has no '
        "values and no credentials.",
        format_terms(("field", "meaning"), read_section("sharedlogkv_replica.service.audit", "Fields")),
        format_terms(("`reason` of a refusal", "HTTP status and meaning"), describe_members(DenialReason)),
        "## Metrics",
        "`/metrics` also has the usual `process_*` and `python_gc_*`. A write is counted by the replica that appends "
        "it, so add up all replicas.",
        format_table(("metric", "type", "meaning"), _list_metrics()),
        format_terms(
            ("`outcome` of a failed write", "meaning"), read_section("sharedlogkv_replica.metrics", "Outcomes")
        ),
        "The replica logs `TLS handshake failed` with the client's address, at most once in 10 seconds for each port "
        "and reason.",
        format_terms(("`reason` of a failed handshake", "meaning"), describe_members(HandshakeFailure)),
        "When a connection between replicas fails, the leader logs `refused a peer`, and its peer "
        "`no connection to the leader`.",
        format_terms(("`fault` of a peer connection", "meaning"), describe_members(PeerFault)),
    )


def _list_settings() -> Iterator[tuple[str, ...]]:
    for each in SETTINGS:
        default = {None: "(required)", "": ""}.get(each.default, f"`{each.default}`")
        yield f"`{each.flag}`", f"`{each.variable}`", default, format_text(each.help)


def _list_metrics() -> Iterator[tuple[str, ...]]:
    for name, kind, labels, text in DECLARATIONS.values():
        yield name_series(name, kind), kind, f"{text} Labels: {', '.join(labels)}." if labels else text


def _format_members(*structs: tuple[str, str]) -> str:
    """Return a table of the access file's members. Each argument is a struct's name, and its path in the file."""
    members = (
        (path + _to_camel_case(name), text)
        for struct, path in structs
        for name, text in read_section(_ACCESS_POLICY, "Attributes", class_name=struct)
    )
    return format_terms(("member", "meaning"), members)


def _to_camel_case(name: str) -> str:
    first, *others = name.split("_")
    return first + "".join(word.capitalize() for word in others)
