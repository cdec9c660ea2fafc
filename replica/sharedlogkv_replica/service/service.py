"""The service of one replica. It is all that a protocol gets."""

from typing import final

from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.service.backups import Backups
from sharedlogkv_replica.service.branch_reads import BranchReads
from sharedlogkv_replica.service.counters import ServiceCounters
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.logins import Logins
from sharedlogkv_replica.service.members import Members
from sharedlogkv_replica.service.passwords import PasswordHasher
from sharedlogkv_replica.service.past import PastReads
from sharedlogkv_replica.service.read_waits import ReadOptions
from sharedlogkv_replica.service.reads import Reads
from sharedlogkv_replica.service.state import StoreState
from sharedlogkv_replica.service.status import StatusService
from sharedlogkv_replica.service.tenants.hidden_past import HiddenPast
from sharedlogkv_replica.service.users import Users
from sharedlogkv_replica.service.watch import WatchService
from sharedlogkv_replica.service.writes import Writes


@final
class Service:
    """The parts of the service. All protocols share them, so a caller's limits and the counters cover all its calls.

    Attributes:
        guard: admits calls.
        counters: counters for the metrics and the autoscaler.
        state: readiness, revision and write mode.
        reads: reads from the map.
        branch_reads: ranges and read-only transactions of etcd's API.
        status: the replica's status, for monitors.
        writes: transactions, and requests about one lease.
        watches: watches and long polls.
        past: reads of the past from the log.
        backups: backups and restores.
        members: the URLs of the replicas.
        users: user management.
    """

    def __init__(
        self,
        replica: Replica,
        *,
        guard: Guard,
        read_defaults: ReadOptions,
        manages_users: bool = False,
        hasher: PasswordHasher | None = None,
    ) -> None:
        logins = Logins(replica, is_managed=manages_users, hasher=hasher or PasswordHasher())
        guard.use_accounts(logins)
        self.guard = guard
        self.counters = ServiceCounters()
        self.state = StoreState(replica)
        hidden = HiddenPast(self.state, guard.policy)
        guard.policy_listeners.append(lambda: hidden.set_policy(guard.policy))
        self.reads = Reads(replica, self.state, guard, hidden, self.counters, read_defaults)
        self.branch_reads = BranchReads(replica, self.state, guard, hidden, self.reads)
        self.status = StatusService(replica, guard)
        self.writes = Writes(replica, self.state, guard, hidden, self.counters)
        self.watches = WatchService(replica, guard, hidden, self.counters)
        self.members = Members(replica)
        self.past = PastReads(replica, guard, hidden)
        self.users = Users(replica, self.state, guard, logins)
        self.backups = Backups(replica, self.state, guard, self.users)
