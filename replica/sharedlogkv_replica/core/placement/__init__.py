"""Keeps the leader in the zone of the broker that leads the partition (ADR 49).

| module | subject |
|---|---|
| `policy.py` | when the leader moves, and to which replica |
| `broker_zone.py` | the zone in which the partition has settled |
| `successors.py` | the peers that are fit to take over |
| `choice.py` | whether a person has chosen this replica |
| `replication/leadership/placement_driver.py` | feeds the policy, and carries out its decisions |

Times are in seconds of the monotonic clock.
"""
