"""etcd's v3 API: parses its messages, calls `service/`, and renders the responses.

`api.py` lists the calls with their permissions, and `unsupported.py` the others. docs/etcd.md has the main differences
from etcd. These are the small ones.

Further calls:
    - `RangeStream` of etcd 3.7 has no sort orders, no revision filters and no route in the gateway.
    - `sharedlogkv.Migration/RaiseRevision` is for imports. If the store is below `revision`, it skips to this revision
      and compacts there. The limit is 2**52.

Failures:
    - Calls that require a leader fail with `no leader` only after three times `leaseSeconds` without a heartbeat.
    - A replica that starts or replays does not answer new gRPC connections, so a client uses its other endpoints. The
      gateway and the HTTP probes answer at once.
    - The gateway answers a malformed message of a stream with an error, which etcd drops in silence.
    - While no replica reaches the log, a read waits until its deadline; without one, as long as a write. At a replica
      that is cut off alone, it fails with `no leader` after two times `leaseSeconds`.
    - A `Range` fails with `too many requests` if the history loses its revision while it is read.

Keys:
    - `mod_revision` is the `ETag` of the HTTP API. A serializable read is its `consistency=eventual`, but never shows
      an older revision than an earlier answer on the same connection.
    - An empty store has revision 1 only if its first election had one candidate. An adopted topic begins higher.
    - A transaction that puts and deletes the same key always fails with `duplicate key`. etcd accepts some of them. If
      it is also too large, it fails with `request is too large`.
    - With a sort target and a limit but no sort order, the whole range is sorted. etcd cuts the range first.
    - A `Put` with `ignore_value` whose key and lease are both missing names the key. etcd names the lease.
    - Until the leader has rewritten a record of another program, every comparison on its key is false.
    - `Hash` and `HashKV` are equal at all replicas, but differ from etcd's hashes of the same keys.
    - `Compact` does not affect the HTTP API.

Limits of a transaction:
    - Like each request, it may have 1.5 times `--value-limit-bytes`.
    - Its comparisons, or all of it if it writes, may visit 50,000 keys.
    - If it writes, it may read a past revision that has up to 100,000 later changes.
    - If it writes, its results may have 10,000 keys and 8 MiB. Beyond that, it fails with `request is too large`.
    - If it only reads, it may return 100,000 keys more than the store has.
    - All levels together may have three times `--max-txn-ops` entries: at least 10,000, and at most 50,000.
    - It may be nested 49 levels deep.

Watches:
    - A watch counts 2,650 bytes. A replica's watches may take an eighth of its memory limit, and at most 256 MiB.
      Further watches fail with `too many requests`.
    - A watch from a negative revision is refused.
    - An event at the compact revision keeps its `prev_kv`, unless the watch starts there.
    - While a watch catches up, its responses name the revision that it has reached. etcd names its newest revision.
    - A watch gets a response for each transaction, unless it is catching up, or more than 16 are pending at once.

Leases and locks:
    - The id of a lease has the same 64 bits as the 16 hexadecimal digits of the HTTP API. `LeaseLeases` sorts by id.
    - A lease does not exist for a user who may not use it, except in `LeaseTimeToLive`. This call leaves out the keys
      that the user may not read. etcd refuses it.
    - A waiter in `Lock` or `Campaign` fails as soon as its lease ends.

Access:
    - A token of the access file works as the password of any name, and without `Authenticate`.
    - `Auth` keeps up to 20,000 users and roles, in 4 MiB.
    - A token from `Authenticate` does not expire. `hashedPassword` is refused, and `AuthStatus` needs no admin.
    - When an open store is closed, a watch without a token ends with `UNAVAILABLE`, so that its client logs in.
    - `prev_kv`, `ignore_value` and `ignore_lease` need `read`. A user who may not read a range does not learn how many
      keys its deletion has removed.
    - For a user who may neither monitor nor read all keys, `Status` has the use and the limit of its fullest quota.
    - Each new watch and each keepalive counts for the user's rate limit. Above it they wait, and other calls fail.
    - A request or a WebSocket of a web page is refused unless `corsOrigins` has its origin.
"""
