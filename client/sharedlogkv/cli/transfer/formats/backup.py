"""A backup as the source of an import. It gives only keys: neither leases, nor users, nor roles."""

from sharedlogkv.cli.backup.file_format import BackupReader, NotABackup
from sharedlogkv.cli.plans.plan import is_in_lock_queue
from sharedlogkv.cli.transfer.collector import Collector, quote
from sharedlogkv.client.model import parse_member


def read(reader: BackupReader, name: str, collector: Collector, *, drops_leases: bool = False) -> None:
    """Give the keys of a backup to `collector`. Raises `NotABackup` if it is damaged.

    A key with a lease is left out unless `drops_leases`, because nobody would ever remove it.
    """
    if reader.header.is_unproven or not reader.header.is_complete:
        collector.may_lack_keys = True
        collector.remark(name, "the backup may lack keys that the store had, so --prune deletes none")
    if collector.from_prefix is None:
        collector.keep_names()
    for kind, page in reader.read_pages(with_origins=False):
        for item in page if kind == "items" else ():
            try:
                key, value, lease = parse_member(item, "key"), parse_member(item, "value"), item.get("lease")
                is_lock = bool(lease) and is_in_lock_queue(key, item["lease"])
            except (AttributeError, KeyError, TypeError, ValueError):
                raise NotABackup(f"{name} is damaged: an item has an unknown form; use another backup") from None
            if is_lock:
                collector.leave_out(key, quote(key), "it belongs to a lock or an election")
            elif lease and not drops_leases:
                collector.leave_out(key, quote(key), "it has a lease; --drop-leases imports it as a lasting key")
            else:
                collector.add(key, value, name)
    collector.remark(name, f"the backup is of {reader.header.time}, at revision {reader.header.revision}")
