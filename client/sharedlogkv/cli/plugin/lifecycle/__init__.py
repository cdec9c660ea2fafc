"""The commands that request a change of a store's pods, and wait for it.

| command | module | sets | is done when |
|---|---|---|---|
| `restart` | `restart` | `restartedAt` in the Deployment | all earlier pods are gone, and the new ones are ready |
| `suspend` | `suspension` | `spec.suspend` | no pod is left |
| `resume` | `suspension` | `spec.suspend` | all replicas are ready, and have a leader |
| `promote` | `promotion` | `sharedlog.dev/transfer-leader` | the operator reports the pod as the leader |

These modules only judge a `state.StoreState`, and `command` reads, writes and waits. No command waits for the condition
`Ready`, which may be False for an unrelated reason.
"""
