"""The commands of `slkv lease`."""

from sharedlogkv.cli import results
from sharedlogkv.cli.options.keys import GrantArguments, LeaseArguments
from sharedlogkv.cli.records import Arguments
from sharedlogkv.cli.results import show
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_text, format_table
from sharedlogkv.client import Store


async def grant(store: Store, arguments: GrantArguments) -> None:
    """Run `slkv lease grant`."""
    lease = await store.leases.grant(arguments.ttl_seconds)
    show(arguments, [escape_text(lease.id)], {"id": lease.id, "ttl": lease.ttl_seconds})


async def keep_alive(store: Store, arguments: LeaseArguments) -> None:
    """Run `slkv lease keepalive`."""
    async for lease in store.leases.renewals(arguments.lease):
        show(arguments, [f"renewed for {lease.ttl_seconds}s"], {"id": lease.id, "ttl": lease.ttl_seconds})
        if arguments.once:
            return


async def describe(store: Store, arguments: LeaseArguments) -> None:
    """Run `slkv lease show`."""
    lease = await store.leases.get(arguments.lease)
    show(arguments, results.format_lease(lease), results.build_lease(lease))


async def revoke(store: Store, arguments: LeaseArguments) -> None:
    """Run `slkv lease revoke`."""
    await store.leases.revoke(arguments.lease)
    show(arguments, ["revoked"], {"id": arguments.lease})


async def list_leases(store: Store, arguments: Arguments) -> None:
    """Run `slkv lease ls`."""
    leases = await store.leases.list()
    if arguments.output == "json":
        streams.write_json({"leases": [{"id": lease.id, "ttl": lease.ttl_seconds} for lease in leases]})
    elif leases:
        streams.write_lines(format_table([("ID", "TTL"), *((lease.id, f"{lease.ttl_seconds}s") for lease in leases)]))
    else:
        streams.note("no leases found")
