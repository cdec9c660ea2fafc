------------------------------ MODULE Election ------------------------------
(*
Leader election on the shared log, the leader's read lease, and the read index for linearizable reads.

TLC tries every order of events, and checks two promises:

- A leader plans every write on the newest state. So the conditions that it has checked (`If-Match`) still hold when the
  write is in the log.
- A read index covers every write in the log. So a linearizable read misses no acknowledged write, and no write that
  another replica has shown.

In this model, "lease" means the time in which a leader answers reads alone. A *new* replica announces a short read lease
in its claim. An *old* replica runs an earlier release: it reads under the long lease, and waits for the long lease of
every other leader (docs/internals/adr/0019-a-short-read-lease-and-early-claims.md).

Five rules keep these promises:

1. After a claim, the log refuses all batches of earlier claims (log/fenced_writer.py).
2. A replica leads only after it has applied its own claim (core/leadership/election.py, invariant 1).
3. A new leader waits until the leases of all earlier leaders have ended (core/leadership/election.py, invariant 3).
4. A leader gives no read index while a batch is in flight (docs/internals/adr/0007-the-read-index-waits-for-the-batch.md).
5. The length of an earlier lease comes from the claim of its leader, not from the replica that waits
   (core/leadership/leader_history.py).

`Election-without-fence.cfg` switches off rule 1, and `Election-without-claimed-lease.cfg` rule 5. TLC must then find a
broken promise.

The code of each action, below replica/sharedlogkv_replica/:

| action       | code |
|--------------|------|
| StartClaim   | core/leadership/election.py `_start_claim`, log/fenced_writer.py `_claim` |
| BecomeLeader | core/leadership/election.py `_continue_term` |
| SendWrite, SendHeartbeat | replication/commit/leader_committer.py `_commit` |
| Resign       | core/leadership/election.py `_resign` |
| Acknowledge  | core/leadership/election.py `_accept_claim` and `renew_lease`, replication/state/applied_state.py `apply_own_batch` |
| LoseAnswer   | core/leadership/election.py gives up the claim: after the error `OutcomeUnknown`, and at `CutOffFromLog` |
| ApplyRecord  | core/leadership/leader_history.py `apply`, core/leadership/election.py `_apply_record` |
| ReachLog, ReachLogLate | Kafka appends a batch or refuses it (docs/internals/adr/0004-leadership-by-producer-epoch.md) |

Left out:

- The election timer, the hints of the connection to the leader, and the checks before a claim. They only decide when a
  replica claims. Here, every replica may claim at any time, so every hint may be false. And a leader may give up at
  any time while a batch is in flight, so it may be wrong about being cut off from the log.
- A prepared handover. Its epoch is raised early, which equals a `StartClaim` whose batch reaches the log late.
  tests/property/test_election.py covers it, and also a resignation that bypasses the log.
- Barriers. The offset of a barrier covers all writes, because the barrier is the last record of the log.
- A change of the producer id, compaction, copied logs, and logs that lose records.
- Restarts. A replica that has not applied any record yet acts like a restarted one.
- The drift between clocks. All clocks tick together.
*)
EXTENDS Integers, Sequences, TLC

CONSTANTS
    Replicas,    \* names of the replicas
    Old,         \* the old replicas among them
    Lease,       \* length of the long lease, in ticks
    ReadLease,   \* length of the read lease of a new replica; at most `Lease`
    MaxClaims,   \* number of claims in a run
    MaxRecords,  \* length of the log
    HasFence,    \* FALSE switches off rule 1
    ReadsClaim   \* FALSE switches off rule 5

VARIABLES
    log,         \* sequence of batches; the first one has the offset 1
    late,        \* batches on their way to the log whose sender does not wait for the answer
    epoch,       \* producer epoch of the newest claim
    replicas     \* state of each replica

variables == <<log, late, epoch, replicas>>

Max(a, b) == IF a > b THEN a ELSE b

OwnLease(r) == IF r \in Old THEN Lease ELSE ReadLease

(* Rule 5. An old replica ignores the read lease in a claim. A replica does not wait for its own lease. *)
AwaitedLease(r, leader) ==
    CASE leader = r -> 0
      [] leader # r /\ r \in Old -> Lease
      [] OTHER -> OwnLease(IF ReadsClaim THEN leader ELSE r)

(* A batch. `plannedOn` is the offset of the last write in the leader's map when the leader planned this write. *)
Batch(kind, sender, itsEpoch, plannedOn) ==
    [kind |-> kind, sender |-> sender, epoch |-> itsEpoch, plannedOn |-> plannedOn]
Nothing == [kind |-> "nothing"]

(* The offset of the last batch of a kind below a position; 0 if there is none. *)
Last(kind, position) ==
    LET offsets == {i \in 1..position - 1 : log[i].kind = kind}
    IN  IF offsets = {} THEN 0 ELSE CHOOSE i \in offsets : \A j \in offsets : j <= i

(* The state of a replica at its start. Leases are given in ticks until their end. *)
NewReplica == [
    state          |-> "FOLLOWING",  \* as in core/leadership/election.py; here, ASKING and RESIGNING are FOLLOWING
    position       |-> 1,            \* the next offset to read; the map has applied everything below
    epoch          |-> 0,            \* producer epoch of its claim; 0 if it has none
    inFlight       |-> Nothing,      \* its batch whose acknowledgement it waits for
    inFlightOffset |-> 0,            \* offset of this batch; 0 until it is in the log
    inFlightTicks  |-> 0,            \* time since it was sent, up to the length of a lease
    lease          |-> 0,            \* its own lease (`LeaderLease.read_lease_end`)
    currentLease   |-> 0,            \* lease of the replica with the newest claim (`CurrentTerm.lease_end`)
    earlierLeases  |-> 0             \* leases of earlier leaders (`LeaderHistory.earlier_leases_end`)
]

Init ==
    /\ log = <<>>
    /\ late = {}
    /\ epoch = 0
    /\ replicas = [r \in Replicas |-> NewReplica]

-----------------------------------------------------------------------------
(* The log *)

(* Rule 1: the log compares the epoch of a batch with the highest epoch that it has seen. *)
IsRefused(batch) == HasFence /\ \E i \in 1..Len(log) : log[i].epoch > batch.epoch

(* Late batches that the log will refuse are dropped at once. This saves TLC much work. *)
AppendToLog(batch, stillLate) ==
    /\ Len(log) < MaxRecords
    /\ log' = Append(log, batch)
    /\ late' = {other \in stillLate : HasFence => other.epoch >= batch.epoch}

AddLate(batch) == late' = IF IsRefused(batch) THEN late ELSE late \cup {batch}

ReachLogLate ==
    /\ \E batch \in late : AppendToLog(batch, late \ {batch})
    /\ UNCHANGED <<epoch, replicas>>

-----------------------------------------------------------------------------
(* The replicas *)

Send(me, batch) == [me EXCEPT !.inFlight = batch, !.inFlightOffset = 0, !.inFlightTicks = 0]
ClearInFlight(me) == Send(me, Nothing)
StepDown(me) == [ClearInFlight(me) EXCEPT !.state = "FOLLOWING", !.epoch = 0, !.lease = 0]

(* After a step-down, a claim or a write may still reach the log. A heartbeat makes no difference. *)
LeaveInFlight(me) ==
    IF me.inFlight.kind \in {"claim", "write"} /\ me.inFlightOffset = 0 THEN AddLate(me.inFlight) ELSE UNCHANGED late

HasAppliedOwnClaim(me) ==
    LET claim == Last("claim", me.position) IN claim # 0 /\ log[claim].epoch = me.epoch

StartClaim(r) ==
    LET me == replicas[r] IN
    /\ me.inFlight = Nothing
    /\ epoch < MaxClaims
    /\ epoch' = epoch + 1
    /\ replicas' = [replicas EXCEPT ![r] =
           [Send(StepDown(me), Batch("claim", r, epoch', 0)) EXCEPT !.state = "CLAIMING", !.epoch = epoch']]
    /\ UNCHANGED <<log, late>>

BecomeLeader(r) ==
    LET me == replicas[r] IN
    /\ me.state = "CLAIMED"
    /\ HasAppliedOwnClaim(me)   \* rule 2
    /\ me.earlierLeases = 0     \* rule 3
    /\ replicas' = [replicas EXCEPT ![r].state = "LEADING"]
    /\ UNCHANGED <<log, late, epoch>>

SendWrite(r) ==
    LET me == replicas[r] IN
    /\ me.state = "LEADING"
    /\ me.inFlight = Nothing
    /\ replicas' = [replicas EXCEPT ![r] = Send(me, Batch("write", r, me.epoch, Last("write", me.position)))]
    /\ UNCHANGED <<log, late, epoch>>

(* A replica also sends heartbeats while it waits for the end of earlier leases. *)
SendHeartbeat(r) ==
    LET me == replicas[r] IN
    /\ me.state \in {"CLAIMED", "LEADING"}
    /\ HasAppliedOwnClaim(me)
    /\ me.inFlight = Nothing
    /\ replicas' = [replicas EXCEPT ![r] = Send(me, Batch("heartbeat", r, me.epoch, 0))]
    /\ UNCHANGED <<log, late, epoch>>

(* The leader gives up its lease before it sends the resignation. So other replicas need not wait for its end. *)
Resign(r) ==
    LET me == replicas[r] IN
    /\ me.state \in {"CLAIMED", "LEADING"}
    /\ me.inFlight = Nothing
    /\ replicas' = [replicas EXCEPT ![r] = StepDown(me)]
    /\ AddLate(Batch("resignation", r, me.epoch, 0))
    /\ UNCHANGED <<log, epoch>>

ReachLog(r) ==
    LET me == replicas[r] IN
    /\ me.inFlight # Nothing
    /\ me.inFlightOffset = 0
    /\ IF IsRefused(me.inFlight)
       THEN replicas' = [replicas EXCEPT ![r] = StepDown(me)] /\ UNCHANGED <<log, late>>
       ELSE replicas' = [replicas EXCEPT ![r].inFlightOffset = Len(log) + 1] /\ AppendToLog(me.inFlight, late)
    /\ UNCHANGED epoch

(* The lease counts from the time before the batch was sent. A claim gives no lease. *)
Acknowledge(r) ==
    LET me == replicas[r]
        isSuperseded == Last("claim", me.position) > me.inFlightOffset
    IN
    /\ me.inFlightOffset # 0
    /\ replicas' = [replicas EXCEPT ![r] =
           CASE me.inFlight.kind = "claim" /\ isSuperseded -> StepDown(me)
             [] me.inFlight.kind = "claim" /\ ~isSuperseded -> [ClearInFlight(me) EXCEPT !.state = "CLAIMED"]
             [] OTHER -> [ClearInFlight(me) EXCEPT
                    !.lease = Max(@, OwnLease(r) - me.inFlightTicks),
                    !.position = IF @ = me.inFlightOffset THEN @ + 1 ELSE @]]
    /\ UNCHANGED <<log, late, epoch>>

LoseAnswer(r) ==
    LET me == replicas[r] IN
    /\ me.inFlight # Nothing
    /\ replicas' = [replicas EXCEPT ![r] = StepDown(me)]
    /\ LeaveInFlight(me)
    /\ UNCHANGED <<log, epoch>>

(* The map applies the next record. The replica counts a lease from now on, so it never counts too short a time. *)
ApplyRecord(r) ==
    LET me == replicas[r]
        batch == log[me.position]
        lease == AwaitedLease(r, batch.sender)
        next == [me EXCEPT
            !.position = @ + 1,
            !.currentLease = IF batch.kind \in {"write", "heartbeat"} THEN lease ELSE 0,
            !.earlierLeases = CASE batch.kind = "claim" -> Max(@, me.currentLease)
                                [] batch.kind = "write" -> 0  \* its leader has waited for the end of these leases
                                [] OTHER -> @]
        isSuperseded == batch.kind = "claim" /\ batch.epoch > me.epoch /\ me.state \in {"CLAIMED", "LEADING"}
    IN
    /\ me.position <= Len(log)
    /\ replicas' = [replicas EXCEPT ![r] = IF isSuperseded THEN StepDown(next) ELSE next]
    /\ IF isSuperseded THEN LeaveInFlight(me) ELSE UNCHANGED late
    /\ UNCHANGED <<log, epoch>>

-----------------------------------------------------------------------------
Tick ==
    /\ replicas' = [r \in Replicas |-> [replicas[r] EXCEPT
           !.lease = Max(0, @ - 1),
           !.currentLease = Max(0, @ - 1),
           !.earlierLeases = Max(0, @ - 1),
           !.inFlightTicks =
               IF replicas[r].inFlight.kind \in {"write", "heartbeat"} /\ @ < OwnLease(r) THEN @ + 1 ELSE @]]
    /\ UNCHANGED <<log, late, epoch>>

Next ==
    \/ Tick
    \/ ReachLogLate
    \/ \E r \in Replicas :
           \/ StartClaim(r) \/ BecomeLeader(r) \/ SendWrite(r) \/ SendHeartbeat(r) \/ Resign(r)
           \/ ReachLog(r) \/ Acknowledge(r) \/ LoseAnswer(r) \/ ApplyRecord(r)

Spec == Init /\ [][Next]_variables

(* New replicas differ only in their names, so TLC need not check the same run with other names. *)
Symmetry == Permutations(Replicas \ Old)

-----------------------------------------------------------------------------
(* The promises *)

WritesArePlannedOnNewestState ==
    \A i \in 1..Len(log) : log[i].kind = "write" => log[i].plannedOn = Last("write", i)

(* See replication/leadership/local_leader.py. A read that arrives while a batch is in flight waits for the end of this batch. *)
GivesReadIndex(me) ==
    /\ me.state = "LEADING"
    /\ me.lease > 0
    /\ me.inFlight = Nothing  \* rule 4
ReadIndex(me) == me.position - 1

ReadIndexCoversAllWrites ==
    \A r \in Replicas : GivesReadIndex(replicas[r]) => ReadIndex(replicas[r]) >= Last("write", Len(log) + 1)
=============================================================================
