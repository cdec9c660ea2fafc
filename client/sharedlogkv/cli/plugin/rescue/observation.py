"""The data of the running replicas, and the choice of the copy that a rescue restores."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Self

from sharedlogkv.api.names import Feature
from sharedlogkv.api.status import ReplicaStatus
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.errors import CommandFailed, ExitStatus

BACKUP_ADVICE: Final = "`kubectl slkv backup NAME FILE --consistency eventual` saves the data anyway"

LONGEST_WRITE_SECONDS: Final = 60.0
"""Upper limit of a replica's `--write-timeout-seconds`."""


@dataclass(frozen=True, slots=True)
class ReplicaCopy:
    """The map of one replica.

    Attributes:
        pod: the name of its pod.
        store: the id of its store.
        revision: its last change of keys.
        position: the next offset to apply. Unlike the revision, it also grows with leases and users.
        keys: the number of its keys.
        is_complete: False if it is known to lack data, or to be wrong.
        is_last_copy: True if it may have data that the log can't give back.
        follows_log: False if its log is lost or unavailable.
    """

    pod: str
    store: str
    revision: int
    position: int
    keys: int
    is_complete: bool
    is_last_copy: bool
    follows_log: bool

    @classmethod
    def parse(cls, pod: str, status: ReplicaStatus) -> Self | None:
        """Return the copy in a status; None without a map, for a part of a backup, or if the store has moved on."""
        state, store, log = status.map, status.store, status.log
        if state is None or status.successor or (status.restore is not None and status.restore.is_pending):
            return None
        follows_log = not (state.detached or log.unavailable_seconds)
        content = store.id or "", store.revision or 0, log.position, store.keys
        return cls(pod, *content, state.complete, state.last_copy, follows_log)


@dataclass(frozen=True, slots=True)
class Observation:
    """The `/status` of each running pod that has answered, the errors of the `silent` ones, and the pods' Kafka."""

    statuses: Mapping[str, ReplicaStatus]
    silent: Mapping[str, str]
    servers: str | None = None

    @property
    def copies(self) -> Sequence[ReplicaCopy]:
        """The maps, the best one first."""
        found = filter(None, (ReplicaCopy.parse(*each) for each in sorted(self.statuses.items())))
        return sorted(found, key=lambda each: (each.is_complete, each.revision, each.position), reverse=True)

    def list_pods_without(self, *, writes: str) -> list[str]:
        """Return the pods that have answered with another state of their writes."""
        return sorted(pod for pod, status in self.statuses.items() if _read_writes(status) != writes)

    def list_pods_lacking(self, feature: Feature) -> list[str]:
        """Return the pods of a release without this feature."""
        return sorted(pod for pod, status in self.statuses.items() if feature not in status.features)

    def choose_source(self, saved: Header | None) -> ReplicaCopy | Header:
        """Return the best replica, or the `saved` file if that is better. Raises `CommandFailed` for neither."""
        best = next(iter(self.copies), None)
        if saved is not None and (best is None or _is_better(saved, best)):
            return saved
        if best is not None:
            return best
        if self.silent:
            raise CommandFailed(f"no replica with data answers: {self._describe_silent()[0]}", ExitStatus.UNAVAILABLE)
        advice = "`kubectl slkv status` says how to start the store, or to restore a backup"
        raise CommandFailed(f"no running replica has data to rescue; {advice}", ExitStatus.CONDITION_FAILED)

    def list_risks(self, source: ReplicaCopy | Header) -> list[str]:
        """Return the reasons why `source` may lack data. Each one needs `--allow-data-loss`."""
        risks = [f"{each}; it may have later writes" for each in self._describe_silent()]
        if not source.is_complete:
            risks.append("no complete copy is left, so keys may be missing or wrong; an earlier backup may have more")
        if not (isinstance(source, ReplicaCopy) and source.follows_log):  # otherwise it catches up
            ahead = (each.pod for each in self.copies if each.revision > source.revision)
            risks += [f"{pod} is incomplete, but has later writes, which the rescue leaves out" for pod in ahead]
        return risks

    def require_unchanged(self, saved: Header) -> None:
        """Raise `CommandFailed` if a replica has a write that the file lacks, or could still accept one."""
        for copy in self.copies:
            status = self.statuses[copy.pod]
            # Without a leader, the revision is an offset, which also grows with linearizable reads.
            is_ahead = status.write_mode == "Leader" and copy.revision > saved.revision
            if _read_writes(status) != "Stopped" or (is_ahead and copy.is_complete >= saved.is_complete):
                raise CommandFailed(f"{copy.pod} may have writes that came after the file", ExitStatus.UNAVAILABLE)

    def _describe_silent(self) -> list[str]:
        return [f"{pod} does not answer ({error})" for pod, error in sorted(self.silent.items())]


def _read_writes(status: ReplicaStatus) -> str | None:
    """Return the state of a replica's writes.

    Without its log, a batch stays in doubt forever. But its writes time out, and then can't be acknowledged any more.
    """
    has_timed_out = status.writes == "Stopping" and status.log.unavailable_seconds > LONGEST_WRITE_SECONDS
    return "Stopped" if has_timed_out else status.writes


def _is_better(saved: Header, replica: ReplicaCopy) -> bool:
    is_ahead = (saved.is_complete, saved.revision) > (replica.is_complete, replica.revision)
    return saved.store == replica.store and is_ahead


def list_gaps(saved: Header, *, planned: ReplicaCopy | Header) -> list[str]:
    """Return the risks of a file that has less than the plan has promised."""
    gaps = []
    if (saved.is_complete, saved.revision) < (planned.is_complete, planned.revision):
        gaps.append(f"the file has less data than the plan's copy of revision {planned.revision}")
    if saved.accounts is not None and saved.accounts.missing_because:
        gaps.append(f"the file lacks the users and roles: {saved.accounts.missing_because}")
    return gaps


def describe_unverified_file(path: str) -> str:
    """Return the risk of a file that an attempt has saved, but has not verified against the replicas."""
    return f"no replica confirms that {path} has every write; if the topic is whole, wait for a Ready pod and repeat"


def refuse_risks(risks: Sequence[str], *, allows_data_loss: bool) -> None:
    """Raise `CommandFailed` for a risk that the user has not accepted."""
    if risks and not allows_data_loss:
        advice = f"to go on nevertheless, add --allow-data-loss; {BACKUP_ADVICE}"
        raise CommandFailed(f"{risks[0]}; {advice}", ExitStatus.CONDITION_FAILED)
