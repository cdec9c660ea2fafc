"""Carries out the move of a store to another topic. `core/move` has the rules and the invariants.

| module | does |
|---|---|
| `step` | joins a move to the pass, and cleans up after it |
| `before_switch` | the new topic and its pods, the copy, and a cancellation |
| `after_switch` | opens the new replicas, and binds their topic |
| `run` | the state and the actions that both share |
| `pages` | the transfer of the data |
"""
