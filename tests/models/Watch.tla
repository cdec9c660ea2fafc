------------------------------- MODULE Watch -------------------------------
(*
A client that watches a range of keys and moves between replicas, while the replicas lag and lose their history.

TLC tries every order of events, and checks three promises:

- The client has every transaction of its range, once and in order, up to the revision of the last line that it has
  received. So a watch never skips an event silently, and a progress line never overtakes an event.
- The revisions of the lines never fall, also at a replica that lags and with a start in the future.
- Trimming does not end a watch that has all events of its range. So a watch of a quiet range survives in a busy store.

A replica keeps a *window* of the history: all transactions after the revision `oldest`. Watches of equal ranges share a
*feed*: the transactions of this range after `feed.oldest`. A watch is only a *cursor*: the revision that it has reached.

Five rules keep the promises:

1. "trim": when the window drops a transaction of the range, `feed.oldest` rises to this transaction. It does not rise
   for other transactions.
2. "restart": after an offset gap that may hide compaction, the window and all feeds begin again at the replica's revision.
3. "gone": a cursor below `feed.oldest` reads the window. A cursor that is also below `oldest` gets `history-gone`.
4. "caught-up": a progress line is sent only if the cursor has all events of the replica.
5. "maximum": a progress line names the higher of the cursor and the replica's revision.

The constant `Without` switches off the rule with this name. TLC must then find a broken promise.

The code of each action, below replica/sharedlogkv_replica/:

| action              | code |
|---------------------|------|
| Apply, SkipGap      | replication/state/history_recorder.py `record` and `restart` |
| Trim                | core/changes/history.py `trim`, core/changes/feeds.py `trim` |
| OpenFeed, CloseFeed | core/changes/feeds.py `open` and `close`, also for other watches of the same range |
| Connect, Disconnect | replication/state/watches.py `open` and `close` |
| ReadFeed, ReadWindow, SendHistoryGone | core/changes/feeds.py `read` |
| SendProgress        | http_api/watch.py `WatchStream.read` |
| ChangeReplica       | the client |

Only the replica that serves the client is modelled. The next replica begins empty, and may take any steps before the
client connects. So it may be in every state that a replica can have.

Left out:

- The events within a transaction. The window, the feeds and the cursors handle only whole transactions.
- Previous values, and topics with a short compaction lag, on which a watch says `"complete":false`.
- How a replica knows that a gap may hide compaction. See Completeness.tla.
*)
EXTENDS Integers, Sequences

CONSTANTS
    MaxRevision,  \* number of transactions in the log
    Without       \* name of the rule that is switched off, or "nothing"

VARIABLES
    matching,     \* revisions of the transactions in the log that change a key of the range; never changes
    replica,      \* state of the replica
    cursor,       \* cursor of the client's watch at the replica, or `None`
    client        \* state of the client

variables == <<matching, replica, cursor, client>>

Max(a, b) == IF a > b THEN a ELSE b
Lowest(revisions) == CHOOSE r \in revisions : \A other \in revisions : r <= other
Has(rule) == Without # rule

None == -1
NoFeed == [oldest |-> None, revisions |-> {}]
NewReplica == [revision |-> 0, oldest |-> 0, window |-> {}, feed |-> NoFeed]

(* The client asks for the events after `from`. This revision may be in the future of every replica. *)
Init ==
    /\ matching \in SUBSET (1..MaxRevision)
    /\ replica = NewReplica
    /\ cursor = None
    /\ \E from \in 0..MaxRevision : client = [
           from     |-> from,
           revision |-> from,  \* of the last line; the client resumes from here
           received |-> <<>>   \* revisions of the lines with events
       ]

-----------------------------------------------------------------------------
(* The history of the replica *)

HasFeed == replica.feed # NoFeed
EmptyFeed(revision) == [oldest |-> revision, revisions |-> {}]
ChangeHistory(next) == replica' = next /\ UNCHANGED <<matching, cursor, client>>

Apply ==
    LET next == replica.revision + 1 IN
    /\ next <= MaxRevision
    /\ ChangeHistory([replica EXCEPT
           !.revision = next,
           !.window = @ \cup {next},
           !.feed.revisions = IF HasFeed /\ next \in matching THEN @ \cup {next} ELSE @])

(* The replica reaches a later state in one step, and does not learn the transactions in between. *)
SkipGap ==
    \E next \in replica.revision + 1..MaxRevision :
        ChangeHistory([replica EXCEPT
            !.revision = next,
            !.oldest = next,
            !.window = {},
            !.feed = IF HasFeed /\ Has("restart") THEN EmptyFeed(next) ELSE @])  \* rule 2

Trim ==
    /\ replica.window # {}
    /\ LET dropped == Lowest(replica.window) IN
       ChangeHistory([replica EXCEPT
           !.oldest = dropped,
           !.window = @ \ {dropped},
           !.feed.revisions = @ \ {dropped},
           !.feed.oldest = IF dropped \in replica.feed.revisions /\ Has("trim") THEN dropped ELSE @])  \* rule 1

(* A new feed is empty. It does not copy older transactions from the window. *)
OpenFeed == ~HasFeed /\ ChangeHistory([replica EXCEPT !.feed = EmptyFeed(replica.revision)])
CloseFeed == HasFeed /\ cursor = None /\ ChangeHistory([replica EXCEPT !.feed = NoFeed])

-----------------------------------------------------------------------------
(* The watch *)

After(revision, revisions) == {r \in revisions : r > revision}

IsInFeed == cursor # None /\ cursor >= replica.feed.oldest
IsInWindow == cursor # None /\ ~IsInFeed /\ (cursor >= replica.oldest \/ ~Has("gone"))  \* rule 3
IsCaughtUp == IsInFeed /\ After(cursor, replica.feed.revisions) = {}

MoveCursor(revision, nextClient) == cursor' = revision /\ client' = nextClient /\ UNCHANGED <<matching, replica>>
WithEvents(revision) == [client EXCEPT !.revision = revision, !.received = Append(@, revision)]

Connect == cursor = None /\ HasFeed /\ MoveCursor(client.revision, client)

ReadFeed ==
    /\ IsInFeed /\ ~IsCaughtUp
    /\ LET next == Lowest(After(cursor, replica.feed.revisions)) IN MoveCursor(next, WithEvents(next))

ReadWindow ==
    /\ IsInWindow /\ After(cursor, replica.window) # {}
    /\ LET next == Lowest(After(cursor, replica.window))
       IN  MoveCursor(next, IF next \in matching THEN WithEvents(next) ELSE client)

SendProgress ==
    LET revision == IF Has("maximum") THEN Max(cursor, replica.revision) ELSE replica.revision IN  \* rule 5
    /\ IF Has("caught-up") THEN IsCaughtUp ELSE cursor # None  \* rule 4
    /\ MoveCursor(revision, [client EXCEPT !.revision = revision])

(* Another replica may still have this part of the history, so the client may try again. *)
SendHistoryGone == cursor # None /\ ~IsInFeed /\ ~IsInWindow /\ MoveCursor(None, client)

Disconnect == cursor # None /\ MoveCursor(None, client)
ChangeReplica == cursor = None /\ ChangeHistory(NewReplica)

-----------------------------------------------------------------------------
Next ==
    \/ Apply \/ SkipGap \/ Trim \/ OpenFeed \/ CloseFeed
    \/ Connect \/ ReadFeed \/ ReadWindow \/ SendProgress \/ SendHistoryGone \/ Disconnect \/ ChangeReplica

Spec == Init /\ [][Next]_variables

-----------------------------------------------------------------------------
(* The promises *)

ClientHasEveryEvent ==
    LET IsDue(r) == r \in matching /\ client.from < r /\ r <= client.revision
    IN  client.received = SelectSeq([r \in 1..MaxRevision |-> r], IsDue)

RevisionsNeverFall == [][client'.revision >= client.revision]_variables

QuietWatchSurvivesTrimming == [][IsCaughtUp /\ Trim => IsCaughtUp']_variables
=============================================================================
