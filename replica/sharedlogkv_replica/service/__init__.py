"""The rules that all protocols share: rights, rate limits, waits, and the data that a caller may see.

A protocol gets one `Service`. It parses a request into a `Call`, lets `guard.admit` find the caller, makes the calls of
one row from left to right, and renders the result. A dash stands for waiting until the returned future is done.

| operation | part of `Service` | calls |
|---|---|---|
| read a key | `reads` | `admit`, `begin` - `finish`, `get` or `get_at` |
| list keys or leases | `reads` | `admit`, `begin` - `finish`, `list_keys`, `list_tree` or `list_leases` |
| etcd's range, or read-only transaction | `branch_reads` | `check`, then the steps of its `BranchRead` |
| any write, transaction or request about one lease | `writes` | `check`, `send` - `take_result` |
| delete a range of any size | `writes` | one write for each `Deletion.next_part` |
| watch | `watches` | `open` or `open_whole`, then the steps of its `Watcher` |
| long poll | `watches` | `poll` |
| read a past state from the log | `past` | `open`, then `PastRead.read_steps` |
| back up | `backups` | `count_keys`, `describe_source`, `list_leases`; `reads` lists the keys |
| restore | `backups` | for each step `send` - `writes.take_result` |
| list the replicas' URLs | `members` | `begin` - `list_announcements` |
| manage users and roles | `users` | one coroutine for each request |
| describe the replica | `status` | `describe` |

The module of each part has the details. The service parses no request and renders no response. Each protocol limits the
size of its own requests and values.
"""
