"""`kubectl slkv` without the name of a store: lists the stores of the namespace."""

from datetime import UTC, datetime

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.discovery import RESOURCE, build_kubectl, describe_namespace, warn_of_unused_credentials
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.report import find_condition
from sharedlogkv.cli.records import Arguments
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_duration, format_table


async def show_stores(arguments: Arguments) -> None:
    """Print a row for each store. A command that does more than list or show then fails, and names the stores."""
    stores = [_describe(manifest) for manifest in (await build_kubectl(arguments).get(RESOURCE))["items"]]
    where = describe_namespace(arguments)
    if arguments.command not in ("", "ls", "status"):
        names = ", ".join(str(store["name"]) for store in stores) or "none"
        message = f"`kubectl slkv {arguments.command}` needs the name of a store; the stores in {where} are: {names}"
        raise CommandFailed(message, ExitStatus.USAGE)
    warn_of_unused_credentials(arguments)
    if arguments.output == "json":
        streams.write_json({"stores": stores})
    elif stores:
        rows = [[*{**store, "lastBackup": _format_age(store["lastBackup"])}.values()] for store in stores]
        streams.write_lines(format_table([("NAME", "READY", "STATUS", "LEADER", "BACKUP"), *rows]))
    else:
        streams.note(f"there is no store in {where}; `kubectl get slkv --all-namespaces` lists all stores")


def _describe(manifest: Manifest) -> dict[str, str | None]:
    status = manifest.get("status", {})
    return {
        "name": manifest["metadata"]["name"],
        "ready": status.get("replicaSummary"),
        "status": find_condition(manifest, "Ready").get("reason"),
        "leader": status.get("leader", {}).get("name"),
        "lastBackup": status.get("backup", {}).get("lastSuccess", {}).get("completionTime"),
    }


def _format_age(time: str | None) -> str | None:
    return time and format_duration((datetime.now(UTC) - datetime.fromisoformat(time)).total_seconds())
