------------------------------- MODULE Lease -------------------------------
(*
Leases of keys: grant, keepalive, revocation and expiry, while the leader changes.

In this model, "lease" means a lease of keys. The lease of Election.tla is called "leader lease".

TLC tries every order of events, and checks three promises:

- A lease never expires early. It lasts for its TTL from the time at which a confirmed grant or keepalive was sent.
- The transaction that ends a lease deletes the keys that the lease has at this time, and no other keys.
- A new leader continues from the checkpoint of a lease, unless an old leader may have led since then.

Grants and the ends of leases are in the log. Keepalives are not: they move a deadline in the leader's memory. The leader
plans all operations in the order of its write queue, and only while no batch is in flight. A *round* is the operations
that it plans and answers together, with one batch or with none.

A *checkpoint* records the remaining time of a lease in the log. An *old* leader runs an earlier release, which ignores
checkpoints. Each checkpoint has the *checkpoint epoch* of its leader, and each batch header of a leader that is not old
names this epoch. Compaction keeps the newest header, but may remove the claims after it.

A leader of the release "clock" also has a *lease clock*. Its grants and checkpoints note the time of this clock, and
one record of a later time shortens them all. A leader of the release "new" knows checkpoints, but not this clock.

Thirteen rules keep the promises:

1. "second-check": a timer only queues an expiry. The planner checks the deadline again.
2. "late-lookup": the planner looks up the keys of a lease when it plans the expiry, because keys move between leases.
3. "overlay": a keepalive fails if the same round has ended the lease.
4. "leader-lease": a round without a batch is confirmed only if the leader lease holds after the planning. Otherwise the
   answers wait for the acknowledgement of a batch.
5. "full-ttl": a new leader gives each lease its full TTL, unless the lease has a checkpoint of its epoch.
6. "wait": a new leader counts this TTL from when it leads, which is after the end of all earlier leader leases.
7. "resume": a new leader continues the epoch of the newest header, and uses the checkpoints of this epoch.
8. "removal": a keepalive removes the checkpoint of its lease, so its answer waits for a batch.
9. "old-claim": a new leader begins a new epoch if an old leader has claimed since the newest header.
10. "gap": it also begins a new epoch if compaction may have hidden such a claim.
11. "shortened": rule 8 spares only a checkpoint that still has the whole TTL. Its lease is then *renewed*.
12. "renewed": the clock is recorded only while no lease is renewed. The leader removes their checkpoints first.
13. "grant-checkpoint": a grant with a time of the clock is a checkpoint, so that every leader follows rule 8.

The constant `Without` switches off the rule with this name. TLC must then find a broken promise.

The code of each action, below replica/sharedlogkv_replica/:

| action                 | code |
|------------------------|------|
| Claim, BecomeLeader, StepDown | core/leadership/election.py, core/lease/lease_timers.py, core/lease/checkpoint_epoch.py |
| PlanGrant, PlanKeepalive, PlanPut, PlanRevocation, PlanExpiry, PlanCheckpoint | core/writes/batch_planner.py |
| PlanClock, PlanRemoval | core/lease/lease_timers.py, core/writes/batch_planner.py |
| QueueExpiry            | replication/leadership/lease_expiry.py |
| ConfirmAtOnce, SendBatch, Acknowledge, FailBatch | replication/commit/write_queue.py `_plan`, replication/commit/committer.py `_send` |
| ReachLog               | Kafka appends a batch |
| Compact                | Kafka compacts the topic |

Left out:

- The time that a request spends in the network and in the queue. The TTL counts from the sending, so a delay only
  weakens the promise. Here the planner may take any request at any time, and only expiries wait in the queue.
- The rules that Election.tla checks. Here the log refuses a deposed leader, and a new leader has the newest state.
- Keys without a lease, leases that end with their last key, and repeated requests.
- The drift between clocks. All clocks tick together.
*)
EXTENDS Integers, TLC

CONSTANTS
    Replicas,     \* names of the replicas
    Leases,       \* ids of the leases; each is granted at most once
    Keys,         \* keys of the users
    TTL,          \* of every lease, in ticks
    LeaderLease,  \* length of a leader lease, in ticks
    MaxClaims,    \* number of claims in a run
    Releases,     \* of the leaders: a subset of {"old", "new", "clock"}
    Without       \* name of the rule that is switched off, or "nothing"

VARIABLES
    store,        \* the state after all batches in the log
    epoch,        \* producer epoch of the newest claim
    header,       \* the newest checkpoint epoch in a batch header, and what has followed this header
    replicas,     \* state of each replica
    promised      \* for each lease, the ticks for which its client may still rely on it

variables == <<store, epoch, header, replicas, promised>>

Max(a, b) == IF a > b THEN a ELSE b
Has(rule) == Without # rule

(* Each time is a countdown: the number of ticks that remain. *)
NoTimes == [l \in Leases |-> 0]
CountDown(times) == [l \in Leases |-> Max(0, times[l] - 1)]

NoTime == -1
ClockLimit == TTL  \* the lease clock is no countdown, so it stops here
NoCheckpoint == [left |-> 0, epoch |-> 0, clock |-> NoTime]
NoHeader == [epoch |-> 0, next |-> "nothing"]  \* or "old claim", or "gap"

EmptyStore == [
    clock   |-> [time |-> 0, epoch |-> 0],    \* the record of the lease clock
    checkpoints |-> [l \in Leases |-> NoCheckpoint],
    leases  |-> [l \in Leases |-> "unused"],  \* then "live", and at last "expired" or "revoked"
    keys    |-> {},                           \* the keys that exist
    leaseOf |-> [k \in Keys |-> {}]           \* the lease of the key's last put, as a set; kept after a deletion
]
IsLive(state, l) == state.leases[l] = "live"
KeysOf(state, l) == {k \in state.keys : state.leaseOf[k] = {l}}
EndLease(state, l, reason, keys) ==
    [state EXCEPT !.leases[l] = reason, !.keys = @ \ keys, !.checkpoints[l] = NoCheckpoint]

Follower == [
    state       |-> "FOLLOWING",  \* then "CLAIMED" and "LEADING"; a deposed leader is "LEADING" until it notices
    epoch       |-> 0,            \* producer epoch of its claim
    isOld       |-> FALSE,
    hasClock    |-> FALSE,
    clock       |-> 0,            \* the time of its lease clock
    recordedClock |-> 0,          \* the last time that it has found or planned, even if the batch has failed
    renewed     |-> {},
    checkpointEpoch |-> 0,
    leaderLease |-> 0,
    map         |-> EmptyStore,   \* the state after its last acknowledged batch
    deadlines   |-> NoTimes,      \* of the leases
    expiries    |-> {},           \* in the write queue, each with the keys that the lease had when the timer ran
    planned     |-> EmptyStore,   \* the map with the changes of the current round
    answers     |-> NoTimes,      \* the times that the answers of the current round will promise
    batch       |-> "none",       \* then "sent" and "in log"
    batchLease  |-> 0             \* the leader lease that the acknowledgement of this batch will give
]

Init ==
    /\ store = EmptyStore
    /\ epoch = 0
    /\ header = NoHeader
    /\ replicas = [r \in Replicas |-> Follower]
    /\ promised = NoTimes

Become(r, next) == replicas' = [replicas EXCEPT ![r] = next]
ChangeOnly(r, next) == Become(r, next) /\ UNCHANGED <<store, epoch, header, promised>>

-----------------------------------------------------------------------------
(* The election *)

Claim(r) ==
    /\ replicas[r].state = "FOLLOWING"
    /\ epoch < MaxClaims
    /\ epoch' = epoch + 1
    /\ \E release \in Releases :
           /\ Become(r, [Follower EXCEPT !.state = "CLAIMED", !.epoch = epoch', !.isOld = (release = "old"),
                                         !.hasClock = (release = "clock")])
           /\ header' = IF release = "old" /\ header # NoHeader THEN [header EXCEPT !.next = "old claim"] ELSE header
    /\ UNCHANGED <<store, promised>>

MayUseLeaderLease(other) == other.leaderLease > 0 \/ (other.batch = "in log" /\ other.batchLease > 0)

(* A later claim replaces the old one. A gap without an old claim in it only makes leases end later. *)
Compact ==
    /\ header.next = "old claim"
    /\ header' = [header EXCEPT !.next = "gap"]
    /\ UNCHANGED <<store, epoch, replicas, promised>>

ContinuesEpoch ==
    /\ header # NoHeader /\ Has("resume")           \* rule 7
    /\ Has("old-claim") => header.next # "old claim"  \* rule 9
    /\ Has("gap") => header.next # "gap"              \* rule 10

Left(checkpoint, time) ==
    IF checkpoint.clock = NoTime THEN checkpoint.left ELSE Max(0, checkpoint.left - Max(0, time - checkpoint.clock))
RecordedClock(checkpointEpoch) == IF store.clock.epoch = checkpointEpoch THEN store.clock.time ELSE 0

FirstDeadline(l, checkpointEpoch, time) ==
    LET checkpoint == store.checkpoints[l] IN
    IF checkpoint # NoCheckpoint /\ checkpoint.epoch = checkpointEpoch THEN Left(checkpoint, time)
    ELSE IF IsLive(store, l) /\ Has("full-ttl") THEN TTL ELSE 0  \* rule 5

BecomeLeader(r) ==
    LET me == replicas[r]
        checkpointEpoch == IF me.isOld THEN 0 ELSE IF ContinuesEpoch THEN header.epoch ELSE me.epoch
        time == IF me.hasClock THEN RecordedClock(checkpointEpoch) ELSE 0
    IN
    /\ me.state = "CLAIMED" /\ me.epoch = epoch
    /\ Has("wait") => \A other \in Replicas : ~MayUseLeaderLease(replicas[other])  \* rule 6
    /\ ChangeOnly(r, [me EXCEPT
           !.state = "LEADING",
           !.map = store,
           !.planned = store,
           !.checkpointEpoch = checkpointEpoch,
           !.clock = time,
           !.recordedClock = time,
           !.deadlines = [l \in Leases |-> FirstDeadline(l, checkpointEpoch, time)]])

(* The replica crashes, resigns, notices a newer claim, or loses the answer to a batch that may be in the log. *)
StepDown(r) == replicas[r].state # "FOLLOWING" /\ ChangeOnly(r, Follower)

-----------------------------------------------------------------------------
(* The planner. Time may pass between its steps, because the process may be suspended. *)

MayPlan(me) == me.state = "LEADING" /\ me.batch = "none"
Renew(me, l) == [me EXCEPT !.deadlines[l] = TTL, !.answers[l] = TTL]
Checkpoint(me, left) == [left |-> left, epoch |-> me.checkpointEpoch, clock |-> IF me.hasClock THEN me.clock ELSE NoTime]

PlanGrant(r, l) ==
    LET me == replicas[r] IN
    /\ MayPlan(me) /\ me.planned.leases[l] = "unused"
    /\ ChangeOnly(r, [Renew(me, l) EXCEPT
           !.planned.leases[l] = "live",
           !.planned.checkpoints[l] = IF me.hasClock THEN Checkpoint(me, TTL) ELSE @])

MaySpare(me, l) ==
    LET checkpoint == me.planned.checkpoints[l] IN
    /\ me.hasClock /\ checkpoint = me.map.checkpoints[l]
    /\ checkpoint.epoch = me.checkpointEpoch /\ checkpoint.clock # NoTime /\ checkpoint.left = TTL
    /\ Has("shortened") => Left(checkpoint, me.recordedClock) = TTL  \* rule 11

SeesCheckpoint(me, l) ==
    /\ ~me.isOld /\ Has("removal")                                                    \* rule 8
    /\ Has("grant-checkpoint") \/ me.hasClock \/ me.planned.checkpoints[l].left < TTL  \* rule 13

PlanKeepalive(r, l) ==
    LET me == replicas[r] IN
    /\ MayPlan(me) /\ IsLive(IF Has("overlay") THEN me.planned ELSE me.map, l)  \* rule 3
    /\ \/ ChangeOnly(r, [Renew(me, l) EXCEPT !.planned.checkpoints[l] = IF SeesCheckpoint(me, l) THEN NoCheckpoint ELSE @])
       \/ MaySpare(me, l) /\ ChangeOnly(r, [Renew(me, l) EXCEPT !.renewed = @ \cup {l}])

(* The put creates the key, or moves it from another lease. *)
PlanPut(r, l) ==
    LET me == replicas[r] IN
    /\ MayPlan(me) /\ IsLive(me.planned, l)
    /\ \E k \in Keys : ChangeOnly(r, [me EXCEPT !.planned.keys = @ \cup {k}, !.planned.leaseOf[k] = {l}])

PlanRevocation(r, l) ==
    LET me == replicas[r] IN
    /\ MayPlan(me) /\ IsLive(me.planned, l)
    /\ ChangeOnly(r, [me EXCEPT !.planned = EndLease(@, l, "revoked", KeysOf(@, l))])

(* The code decides by timers when a checkpoint is due. Here it may be at any time. *)
PlanCheckpoint(r, l) ==
    LET me == replicas[r] IN
    /\ MayPlan(me) /\ ~me.isOld /\ IsLive(me.planned, l) /\ me.deadlines[l] \in 1..(TTL - 1)
    /\ ChangeOnly(r, [me EXCEPT !.planned.checkpoints[l] = Checkpoint(me, me.deadlines[l])])

PlanRemoval(r, l) ==
    LET me == replicas[r] IN
    MayPlan(me) /\ l \in me.renewed /\ ChangeOnly(r, [me EXCEPT !.planned.checkpoints[l] = NoCheckpoint])

PlanClock(r) ==
    LET me == replicas[r] IN
    /\ MayPlan(me) /\ me.clock > me.recordedClock
    /\ Has("renewed") => me.renewed = {}  \* rule 12
    /\ ChangeOnly(r, [me EXCEPT
           !.recordedClock = me.clock,
           !.planned.clock = [time |-> me.clock, epoch |-> me.checkpointEpoch]])

(* The timer also runs while a batch is in flight. *)
QueueExpiry(r, l) ==
    LET me == replicas[r]
        keys == IF Has("late-lookup") THEN {} ELSE KeysOf(me.map, l)
    IN
    /\ me.state = "LEADING" /\ IsLive(me.map, l) /\ me.deadlines[l] = 0
    /\ ChangeOnly(r, [me EXCEPT !.expiries = @ \cup {[lease |-> l, keys |-> keys]}])

PlanExpiry(r, expiry) ==
    LET me == replicas[r]
        l == expiry.lease
        isDue == IsLive(me.planned, l) /\ (Has("second-check") => me.deadlines[l] = 0)  \* rule 1
        keys == IF Has("late-lookup") THEN KeysOf(me.planned, l) ELSE expiry.keys       \* rule 2
    IN
    /\ MayPlan(me)
    /\ ChangeOnly(r, [me EXCEPT
           !.expiries = @ \ {expiry},
           !.planned = IF isDue THEN EndLease(@, l, "expired", keys) ELSE @])

-----------------------------------------------------------------------------
(* The end of a round *)

EndRound(me) == [me EXCEPT !.planned = me.map, !.answers = NoTimes, !.batch = "none", !.batchLease = 0]

Confirm(r, next) ==
    /\ promised' = [l \in Leases |-> Max(promised[l], next.answers[l])]
    /\ Become(r, EndRound(next))
    /\ UNCHANGED <<store, epoch, header>>

ConfirmAtOnce(r) ==
    LET me == replicas[r] IN
    /\ MayPlan(me) /\ me.planned = me.map
    /\ Has("leader-lease") => me.leaderLease > 0  \* rule 4
    /\ Confirm(r, me)

(* A batch without changes is a heartbeat. Its header names the checkpoint epoch if there is any checkpoint. *)
SendBatch(r) ==
    LET me == replicas[r] IN
    MayPlan(me) /\ ChangeOnly(r, [me EXCEPT !.batch = "sent", !.batchLease = LeaderLease])

ReachLog(r) ==
    LET me == replicas[r] IN
    /\ me.batch = "sent" /\ me.epoch = epoch
    /\ store' = me.planned
    /\ header' = IF me.isOld \/ \A l \in Leases : store'.checkpoints[l] = NoCheckpoint THEN header
                 ELSE [epoch |-> me.checkpointEpoch, next |-> "nothing"]
    /\ Become(r, [me EXCEPT !.batch = "in log"])
    /\ UNCHANGED <<epoch, promised>>

(* The acknowledgement may arrive long after another replica has become the leader. *)
Acknowledge(r) ==
    LET me == replicas[r] IN
    me.batch = "in log" /\ Confirm(r, [me EXCEPT
        !.map = me.planned,
        !.leaderLease = me.batchLease,
        !.renewed = {l \in @ : me.planned.checkpoints[l].left = TTL}])

(* Nothing was written, and the replica still leads. The deadlines that the round has moved stay as they are. *)
FailBatch(r) == replicas[r].batch = "sent" /\ ChangeOnly(r, EndRound(replicas[r]))

-----------------------------------------------------------------------------
Tick ==
    /\ replicas' = [r \in Replicas |-> [replicas[r] EXCEPT
           !.leaderLease = Max(0, @ - 1),
           !.batchLease = Max(0, @ - 1),
           !.clock = IF replicas[r].hasClock /\ replicas[r].state = "LEADING" /\ @ < ClockLimit THEN @ + 1 ELSE @,
           !.deadlines = CountDown(@),
           !.answers = CountDown(@)]]
    /\ promised' = CountDown(promised)
    /\ UNCHANGED <<store, epoch, header>>

Next ==
    \/ Tick \/ Compact
    \/ \E r \in Replicas :
           \/ Claim(r) \/ BecomeLeader(r) \/ StepDown(r) \/ PlanClock(r)
           \/ \E l \in Leases :
                  \/ PlanGrant(r, l) \/ PlanKeepalive(r, l) \/ PlanPut(r, l) \/ PlanRevocation(r, l)
                  \/ QueueExpiry(r, l) \/ PlanCheckpoint(r, l) \/ PlanRemoval(r, l)
           \/ \E expiry \in replicas[r].expiries : PlanExpiry(r, expiry)
           \/ ConfirmAtOnce(r) \/ SendBatch(r) \/ ReachLog(r) \/ Acknowledge(r) \/ FailBatch(r)

Spec == Init /\ [][Next]_variables

(* Replicas and leases differ only in their names, so TLC need not check the same run with other names. *)
Symmetry == Permutations(Replicas) \cup Permutations(Leases)

-----------------------------------------------------------------------------
(* The promises *)

NoLeaseExpiresEarly == \A l \in Leases : promised[l] > 0 => store.leases[l] \in {"live", "revoked"}

KeysGoWithTheirLease == \A k \in Keys : k \in store.keys <=> \E l \in store.leaseOf[k] : IsLive(store, l)

(* Without old leaders, no change of the leader gives a lease more time than its checkpoint has left. A leader with a
   lease clock also takes off the recorded time. *)
LeasesOutlastNoCheckpoint == [][
    \A r \in Replicas, l \in Leases :
        (/\ replicas[r].state = "CLAIMED" /\ replicas'[r].state = "LEADING"
         /\ "old" \notin Releases /\ store.checkpoints[l] # NoCheckpoint)
        => LET time == IF replicas[r].hasClock THEN RecordedClock(store.checkpoints[l].epoch) ELSE 0 IN
           replicas'[r].deadlines[l] <= Left(store.checkpoints[l], time)
]_variables
=============================================================================
