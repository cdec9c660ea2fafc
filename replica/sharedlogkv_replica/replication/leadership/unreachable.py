"""Explains why this replica can't forward writes to the leader, and names the remedy."""

from typing import Final

from sharedlogkv_replica.core.leadership.leader_view import LeaderView, Role
from sharedlogkv_replica.errors import PeerFault, PeerRefused

_SHARE_SECRET: Final = "start all replicas with the same --peer-secret-file"
_CHECK_ADDRESS: Final = "check the leader's --peer-address and --peer-port"

_LIKELY_CAUSES: Final = {
    PeerFault.TIMEOUT: "a NetworkPolicy or firewall probably drops the packets; allow this port between the replicas",
    PeerFault.UNREACHABLE: (
        f"the address is wrong, or a NetworkPolicy, firewall or service mesh refuses the connection; {_CHECK_ADDRESS}"
    ),
    PeerFault.TLS: "the leader's certificate is missing or expired, or has another CA or name than expected",
    PeerFault.SECRET: f"the two replicas have different peer secrets; {_SHARE_SECRET}",
    PeerFault.NO_SECRET: f"one of the two replicas has no usable peer secret; {_SHARE_SECRET}",
    PeerFault.VERSION: "the two replicas run different versions; complete the rollout",
    PeerFault.LOG: f"a replica of another store may have this address; {_CHECK_ADDRESS}",
}
_OTHER_CAUSE: Final = f"{_CHECK_ADDRESS}, and see the logs of both replicas"


def explain_unreachable(view: LeaderView, failure: PeerRefused | None, *, own_address: str) -> str:
    """Return the cause and the remedy, supposing that the leader runs. The result is empty if no problem is known.

    Args:
        view: the leader.
        failure: the last failure of the connection to it; None if it is open, or if there was no attempt.
        own_address: this replica's address for peers. Only a replica without a peer secret has none.
    """
    if view.role is not Role.FOLLOWER or view.term is None:
        return ""
    if not own_address or not view.address:
        lack = "it has no" if own_address else "this replica has no" if view.address else "the two replicas have no"
        return f"the leader {view.name} can't be reached: {lack} peer secret; {_SHARE_SECRET}"
    if view.address == own_address:
        remedy = "give each replica its own --peer-address"
        return f"the leader {view.name} can't be reached: this replica has the same address, {own_address}; {remedy}"
    if failure is None:
        return ""
    cause = _LIKELY_CAUSES.get(failure.fault, _OTHER_CAUSE)
    return f"the leader {view.name} at {view.address} can't be reached ({failure}): {cause}"
