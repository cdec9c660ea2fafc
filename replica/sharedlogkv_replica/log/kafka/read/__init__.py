"""Reads one partition from a position on, on the event loop (ADR 46).

| module | task |
|---|---|
| `reader` | yields small batches, while a task fetches the next part of the log |
| `fetcher`, `fetch_size` | decide when and how much to fetch, and when to skip damage |
| `fetch_source`, `nearest_broker` | choose the broker, retry without a limit, and notice lost records |
| `last_batch` | tells whether the log still has the last batch that was read |
| `fetch_stall`, `read_outage` | notice a stalled connection, and report an outage |
| `fetch_requests` | encodes the requests |
| `split` | verifies the batches of an answer, and leaves out aborted transactions |
| `decode`, `unpack` | turn these batches into records |

The memory holds two fetches as the broker has sent them, one decompressed batch, and the last yielded records.
"""
