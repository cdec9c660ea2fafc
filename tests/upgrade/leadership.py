"""Moves the leadership between replicas of different releases."""

from tests.support.replica.access import ADMIN
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import ADMIN_PORT
from tests.support.waiting import wait_until


def transfer_leadership(store, *, to):
    def is_transferred():
        with ReplicaClient(store.leader().host, ADMIN_PORT, ADMIN) as admin:
            return admin.request("POST", f"/leader/transfer?to={to.name}").status == 200

    wait_until(is_transferred, what=f"{to.name} is eligible to lead", timeout_seconds=30)
    wait_until(lambda: store.leader() is to, what=f"{to.name} leads", timeout_seconds=30)
