"""The move of a store to another topic, which is also its rescue (ADR 60). `reconcile/move` runs the steps.

| module | decides |
|---|---|
| `request` | whether a store moves, and to which topic |
| `pods` | which old replica is copied, how the switch is decided, and whether the new replicas are prepared |
| `target` | the resource as it will be on the new topic |
| `report` | the conditions |

Invariants:

1. The new replicas open only after the switch, and only with the content that the old replicas had at the switch.
2. The writes resume only while no switch is recorded, and none can be recorded any more.
3. The store's own Deployment keeps its topic until a new pod is Ready.
"""
