"""The limits that keep tenants apart (ADR 29, 30 and 53). Each is enforced where its resource is taken.

| limit | enforced in | beyond it |
|---|---|---|
| quotas of keys and leases | `core/writes/quota_ledger.py` | refused |
| `connections`, `requestsPerSecond` | `service/guard.py` | refused |
| `writeBytesPerSecond` | `write_limiter.py` | waits, then refused |
| `readBytesPerSecond` | `ports/read_limiter.py` | waits |
| refused writes a second | `refusal_brake.py` | the refusal waits |
| `historyStarts` | `hidden_past.py` | refused, or left out |
| share of connections | `service/guard.py` | refused |
| share of gRPC calls | `grpc_server/call.py` | refused |
| share of memory for transfers | `ports/transfers.py` | waits |
| share of watches | `service/watch.py`, `replication/state/watches.py` | refused |
| share of scans of the log | `service/past.py` | refused |
| share of queued writes | `replication/commit/write_room.py` | refused |
| share of `Idempotency-Key`s | `core/writes/request_shares.py` | refused |
| processor time for long work | `aio/turns.py`, `replication/state/watch_rounds.py` | waits for its turn |

`shares.py` finds the tenant of a caller. `core/tenants/` has the arithmetic of quotas, shares and rates.
`replication/tenants/` gives the map its quotas, and reports their use.
"""
