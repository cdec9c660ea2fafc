"""Upgrades the stores in waves after the operator or its default image has changed, and halts on a failure (ADR 43).

| module | job |
|---|---|
| `core.children.upgrade` | tells an upgrade from a change of the spec, and keeps the state in the Deployment's labels |
| `core.upgrade.trial` | judges the *trial* of one store: the rollout in its turn, and the soak time after it |
| `core.upgrade.loading` | notices that a new replica advances in loading its map |
| `core.upgrade.store_view` | sums up one store for the decisions about all stores |
| `core.upgrade.fleet` | decides which stores are next, and whether the upgrade is halted |
| `core.upgrade.groups` | indexes the stores for these decisions |
| `core.upgrade.line` | chooses the waiting stores to wake |
| `core.upgrade.cron_job` | leaves the CronJob of a waiting store alone |
| `reconcile.upgrade` | reads the stores, and lets one pass at a time decide |
"""
