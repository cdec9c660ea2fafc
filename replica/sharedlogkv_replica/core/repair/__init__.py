"""Finds wrong maps and damaged logs, and decides what follows (ADR 31 and 41).

| step | decides, in `core/repair/` | acts, in `replication/` |
|---|---|---|
| A map differs from the digests, or from its own sums. | `digest_check.py`, `recount.py` | `repair/recounter.py` |
| The log is gone, or has lost an end. | | `follow/follower.py`, `follow/log_monitor.py` |
| An audit shows whether the map or the log is wrong. | `audit.py`, `log_sums.py` | `repair/auditor.py` |
| It also shows what a detached map would lose in a replay. | `common_prefix.py` | `repair/log_scanner.py` |
| A replica that lacks data looks for a complete one. | `difference_reports.py` | `repair/peer_search.py` |
| All this evidence gives one verdict. | `evidence.py`, `rules.py` | `state/map_checks.py` |
| Wrong maps are replayed, one at a time. | `turns.py` | `repair/repairer.py` |
"""
