"""The start from a snapshot (ADR 32): a new replica copies the state of a *donor*, and reads only the tail of the log.

| step | at the new replica | at the others |
|---|---|---|
| 1 | `search.py` finds the donors in a recent batch header | the leader has named them (`donor_list.py`) |
| 2 | `peer_start.py` connects to one of them, and asks for a snapshot | `donor.py` takes it, or refuses |
| 3 | `receiver.py` takes the pieces, and `loader.py` applies them | `writer.py` makes each piece on request |
| 4 | the follower applies the tail until a digest matches | the leader appends a heartbeat at once |

If no peer donates, `log_donor.py` reads a snapshot from the log. `commit/snapshot_publisher.py` appends these.

`exchange.py` has what both sides share, and `progress.py` what people see.
"""
