"""The settings of `spec.autoscaling` and `spec.service`, in the units that the rules use."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Policy:
    """The bounds and targets of the autoscaler. The defaults match the CRD.

    Attributes:
        min_replicas: the lower bound, at least 1.
        max_replicas: the upper bound. The replacement of a straggler may exceed it by one.
        target_lag_seconds: the highest acceptable lag.
        catch_up_seconds: the time allowed for returning to the target lag.
        read_utilization: the target CPU utilization of a replica, for reads and records together, from 0 to 1.
        max_broker_egress_bytes_per_second: limits scale-ups by the total fetch rate of all replicas, if set.
        scale_up_window_seconds: a scale-up uses the lowest recommendation within this window.
        scale_down_window_seconds: a scale-down uses the highest recommendation within this window.
        scale_down_period_seconds: the minimum time between two scale-downs.
        moves_clients: busy replicas may end connections.
        is_routing_automatic: the user has left the routing across zones to the operator.
    """

    min_replicas: int = 2
    max_replicas: int = 10
    target_lag_seconds: float = 5.0
    catch_up_seconds: float = 120.0
    read_utilization: float = 0.75
    max_broker_egress_bytes_per_second: int | None = None
    scale_up_window_seconds: float = 0.0
    scale_down_window_seconds: float = 300.0
    scale_down_period_seconds: float = 30.0
    moves_clients: bool = True
    is_routing_automatic: bool = True

    def clamp(self, replicas: int) -> int:
        """Returns `replicas` limited to the bounds."""
        return max(self.min_replicas, min(replicas, self.max_replicas))
