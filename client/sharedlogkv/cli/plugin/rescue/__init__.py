"""`kubectl slkv rescue`: brings the data in the replicas' memory into a new topic.

Usually the operator does that (`move`, ADR 60). The command saves a file as a precaution, sets the fields of the spec,
and follows `status.move`. A rescue `in_place` (ADR 42) needs no room for more pods, and carries the data in its file:

| step | done by | after an interruption, the next command |
|---|---|---|
| hold: no rollout, scaling or eviction | the operator | begins here |
| stop the writes | each replica | begins with the hold |
| save the best replica, and verify the file | this command | begins with the hold, and keeps a better file |
| switch: create the topic, replace the pods | the operator | goes on with the restore |
| restore the file | this command | restores it again, unless that has finished |

Its invariants:

1. The switch is requested only while a verified file on the disk has all that the replicas have.
2. The writes resume only after the request for the switch is withdrawn.
3. One command owns a rescue. A later command takes it over, and the earlier one can then request nothing.
4. If the old or the new topic is encrypted, so is the file. A Secret has its key before the file is written.

`plan`, `encryption` and `observation` decide, without IO. The other modules act through `cluster`, `files` and
`file_key`.
"""
