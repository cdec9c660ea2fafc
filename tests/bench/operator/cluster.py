"""Prepares a testbed without nodes for thousands of pods."""

from typing import Final

from tests.support.cluster.kubectl import Cluster
from tools.commands import run
from tools.environment import Environment

_MANAGER: Final = "kube-controller-manager"
_MANAGER_OPTIONS: Final = (
    # The controllers of endpoints are missing, because the API server refuses loopback addresses there.
    "controllers=deployment,replicaset,disruption,garbagecollector,namespace,serviceaccount",
    "kube-api-qps=500",  # with the default of 20, the pods of 1,000 stores take many minutes
    "kube-api-burst=500",
)
_FAULTS: Final = (
    ("proc-pause", "kube-scheduler"),
    ("proc-stop", _MANAGER),
    *(("proc-option", _MANAGER, option) for option in _MANAGER_OPTIONS),
    ("proc-env", "kube-apiserver", "GOGC=300"),  # its CPU time limits how fast the fleet grows
    ("apiserver-stop",),
    ("apiserver-start",),
)


def prepare_cluster(environment: Environment) -> None:
    """Install the CRD, set up the controllers, and stop the scheduler, which would call each pod unschedulable."""
    assert environment.testbed is not None
    for fault in _FAULTS:
        run(environment.testbed, "fault", *fault, timeout_seconds=300)
    cluster = Cluster(environment)
    cluster.install_crd()
    cluster.kubectl("get", "sharedlogkvs")  # It repeats its request until the API server has set up its cache.
    run(environment.testbed, "fault", "proc-start", _MANAGER)  # Its garbage collector now finds the CRD at once.
